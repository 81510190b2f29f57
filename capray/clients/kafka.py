"""Kafka's Java client, 4.1, on a machine of its own: a producer and a consumer, which know all
brokers (bootstrap.servers).

Decides: nothing; capray/policies/kafka has the client, for it stands beside nodes, too.
May not know: who leads.
"""

from __future__ import annotations

from typing import Any

from capray.clients.base import Library
from capray.policies.kafka.client_dispatch import JavaClient
from capray.policies.kafka.settings import ClientSettings
from capray.replica.messages import Request


class KafkaClient(Library):
    """One application."""

    name = "kafka"
    claims = (
        "goes to the leader that its metadata names, and asks anew when that one refuses or is silent "
        "for request.timeout.ms (Kafka documentation, producer and consumer configs)"
    )
    Settings = ClientSettings
    settings: ClientSettings

    def __init__(self, *given: Any) -> None:
        super().__init__(*given)
        self.java = JavaClient(self, self, self.servers, self.settings)

    def choose(self, request: Request) -> None:
        self.java.ask(request)

    def go_to(self, server: int, request: Request) -> None:
        """A client cannot choose its broker: the partition's leader takes all."""
        self.java.ask(request)

    def done(self, request: int, outcome: str, result: Any, error: str | None) -> None:
        self.reply(request, outcome, result, error)

    def asks(self, request: int, server: int) -> None:
        self.asked[request] = server

    def on_message(self, src: int, message: Any) -> None:
        self.java.net(message.channel).answered(src, message)

    def on_connected(self, peer: int, name: str = "") -> None:
        if name:
            self.java.net(name.split()[0]).connected(peer)

    def on_disconnected(self, peer: int, name: str = "") -> None:
        if name:
            self.java.net(name.split()[0]).disconnected(peer)
