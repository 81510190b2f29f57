"""The clients beside a node, or on a machine of their own: a producer and a consumer.

Decides: which of the two is asked.  May not know: how they are served.
"""

from __future__ import annotations

from capray.policies.kafka.client import Client, RequestListener
from capray.policies.kafka.connections import Connections
from capray.policies.kafka.consumer import Consumer
from capray.policies.kafka.producer import Producer
from capray.policies.kafka.settings import ClientSettings
from capray.replica import Replica, Request


class JavaClient:
    """A process with both, each with connections of its own."""

    def __init__(
        self,
        owner: Replica,
        desk: RequestListener,
        servers: tuple[int, ...],
        settings: ClientSettings,
    ) -> None:
        self.producer = Producer(owner, desk, servers, settings)
        self.consumer = Consumer(owner, desk, servers, settings)
        both: tuple[Client, ...] = (self.producer, self.consumer)
        self.parts: dict[str, Client] = {one.channel: one for one in both}

    def ask(self, request: Request) -> None:
        """`append` a value to a partition, or `poll` it."""
        if request.f == "append":
            self.producer.send(request)
        else:
            self.consumer.poll(request)

    def net(self, channel: str) -> Connections:
        """The connections of the one that goes by this channel."""
        return self.parts[channel].net
