"""This library models Kafka's Java client 4.1 on a separate machine, with one producer and one
consumer.

All brokers are listed in bootstrap.servers. The client sends each request to the leader that its
metadata names. The client refreshes the metadata if the leader rejects the request or does not
respond within request.timeout.ms. The implementation is in capray/policies/kafka, because the same
client also runs on the cluster's nodes.

Simplifications:

- Transactions, consumer groups and compression are not modelled.
- A produce request or a fetch names a single topic partition.
"""

from typing import Any

from capray.policies.clients.base import Library
from capray.policies.kafka.client_dispatch import JavaClient
from capray.policies.kafka.settings import ClientSettings, KafkaSettings
from capray.replica.messages import Request


class KafkaClient(Library):
    """The adapter that runs a Kafka producer and consumer as a remote client's library."""

    name = "kafka"
    claims = (
        "The client sends each request to the leader that its metadata names. It refreshes the "
        "metadata if that broker rejects the request or does not respond within request.timeout.ms "
        "(Kafka documentation, producer and consumer configs)."
    )
    Settings = ClientSettings
    settings: ClientSettings

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.java = JavaClient(self, self, self.servers, self.settings)

    def on_start(self) -> None:
        cluster = self.cluster_settings
        brokers = cluster.servers(self.nodes) if isinstance(cluster, KafkaSettings) else ()
        self.java.start(self.replicas_of, brokers)

    def choose(self, request: Request) -> None:
        self.java.ask(request)

    def go_to(self, server: int, request: Request) -> None:
        """Send a request to its topic partition's leader, because a client cannot choose a
        broker.
        """
        self.java.ask(request)

    def done(self, request: int, outcome: str, result: Any, error: str | None) -> None:
        self.reply(request, outcome, result, error)

    def asks(self, request: int, server: int) -> None:
        self.server_of_request[request] = server

    def on_message(self, src: int, message: Any) -> None:
        self.java.net(message.channel).answered(src, message)

    def on_connected(self, peer: int, name: str = "") -> None:
        if name:
            self.java.net(name.split()[0]).connected(peer)

    def on_disconnected(self, peer: int, name: str = "") -> None:
        if name:
            self.java.net(name.split()[0]).disconnected(peer)


LIBRARIES = (KafkaClient,)
