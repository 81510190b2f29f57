"""A Kafka client process, which runs either on a cluster node or on a separate machine."""

from collections.abc import Callable

from capray.policies.kafka.client import Client, RequestListener
from capray.policies.kafka.connections import Connections
from capray.policies.kafka.consumer import Consumer
from capray.policies.kafka.kraft.metadata import initial_partition_names
from capray.policies.kafka.producer import Producer
from capray.policies.kafka.settings import ClientSettings
from capray.replica import Replica, Request


class JavaClient:
    """A process with one Kafka producer and one consumer, each with its own connections."""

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
        self.parts: dict[str, Client] = {client.channel: client for client in both}

    def start(
        self, replicas_of: Callable[[str], tuple[int, ...]], brokers: tuple[int, ...] = ()
    ) -> None:
        """Give both clients the metadata of the topic partitions that exist at the start.

        `brokers` are the nodes that this metadata lists, if they differ from the bootstrap servers.
        """
        names = initial_partition_names(self.producer.owner.workload_keys)
        for client in self.parts.values():
            client.start_with_metadata({name: replicas_of(name)[0] for name in names}, brokers)

    def ask(self, request: Request) -> None:
        """Pass an `append` request to the producer, and any other request to the consumer."""
        if request.f == "append":
            self.producer.send(request)
        else:
            self.consumer.poll(request)

    def net(self, channel: str) -> Connections:
        """Return the connections of the producer or of the consumer, selected by channel name."""
        return self.parts[channel].net
