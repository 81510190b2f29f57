"""Ask one real Kafka broker for its metadata, for a reassignment or for an election.

librdkafka chooses the broker that it asks, so it cannot show the view of an isolated broker. It
also cannot reassign replicas. This module therefore encodes the requests itself, following the
schemas in Kafka's clients module (common/message).
"""

import asyncio
import struct
from collections.abc import Collection, Sequence
from io import BytesIO
from typing import NamedTuple

from capray.policies.kafka import messages
from capray.policies.kafka.switchover import describe_failure

METADATA, ELECT_LEADERS, REASSIGN = (3, 4), (43, 1), (45, 0)  # API keys and versions
TIMEOUT_MS = 60_000  # the default of both admin requests
ELECTION_NOT_NEEDED = 84
ERRORS = {7: messages.TIMED_OUT, 41: messages.NOT_CONTROLLER, 80: messages.NOT_PREFERRED}


class TopicPartition(NamedTuple):
    """The only partition of a topic."""

    leader: int
    replicas: list[int]
    isr: list[int]


class Metadata(NamedTuple):
    """The number of live brokers, and the partition of each topic that is not internal."""

    brokers: int
    partitions: dict[str, TopicPartition]

    @property
    def leaders(self) -> dict[str, int]:
        return {topic: partition.leader for topic, partition in self.partitions.items()}


class _Response(BytesIO):
    def number(self, size: int = 4) -> int:
        return int.from_bytes(self.read(size), signed=True)

    def numbers(self) -> list[int]:
        return [self.number() for _ in range(self.number())]

    def text(self) -> str:
        return self.read(max(0, self.number(2))).decode()

    def check_error(self) -> None:
        """Read an error code, and raise RuntimeError unless the code means success."""
        if (code := self.number(2)) not in (0, ELECTION_NOT_NEEDED):
            raise RuntimeError(describe_failure(ERRORS.get(code, f"with error {code}")))


async def ask_broker(host: str, port: int) -> Metadata:
    """Return the metadata of the broker at this address."""
    all_topics_without_creation = struct.pack(">i?", -1, False)
    response = await _send(host, port, METADATA, all_topics_without_creation)
    number, text = response.number, response.text
    _throttle_ms, brokers = number(), number()
    for _ in range(brokers):
        _id, _host, _port, _rack = number(), text(), number(), text()
    _cluster, _controller, partitions = text(), number(), {}
    for _ in range(number()):
        _error, topic, is_internal = number(2), text(), number(1)
        for _ in range(number()):
            _error, _partition = number(2), number()
            partition = TopicPartition(number(), response.numbers(), response.numbers())
            if not is_internal:
                partitions[topic] = partition
    return Metadata(brokers, partitions)


async def reassign(host: str, port: int, topic: str, replicas: Sequence[int]) -> None:
    """Set the replicas of a topic's partition, or raise RuntimeError with the controller's error."""
    # This request has the compact encoding, in which a length is stored as itself plus 1, and each
    # structure ends with a 0 that counts its tagged fields.
    partition = struct.pack(f">iB{len(replicas)}iB", 0, len(replicas) + 1, *replicas, 0)
    name = bytes([len(topic) + 1]) + topic.encode()
    body = struct.pack(">BiB", 0, TIMEOUT_MS, 2) + name + b"\2" + partition + b"\0\0"
    response = await _send(host, port, REASSIGN, body)
    _tagged_fields, _throttle_ms = response.number(1), response.number()
    response.check_error()
    response.read(max(0, response.number(1) - 1))  # the error message
    _topics, _name = response.number(1), response.read(len(name))
    _partitions, _partition = response.number(1), response.number()
    response.check_error()


async def elect_preferred_leaders(host: str, port: int, topics: Collection[str]) -> None:
    """Hold a preferred election, or raise RuntimeError with the controller's first error."""
    body = struct.pack(">bi", 0, len(topics))  # 0 selects the preferred election.
    for topic in topics:
        body += struct.pack(f">h{len(topic)}sii", len(topic), topic.encode(), 1, 0)
    response = await _send(host, port, ELECT_LEADERS, body + TIMEOUT_MS.to_bytes(4))
    _throttle_ms = response.number()
    response.check_error()
    for _ in range(response.number()):
        _topic, _partitions, _partition = response.text(), response.number(), response.number()
        response.check_error()
        _message = response.text()


async def _send(host: str, port: int, api: tuple[int, int], body: bytes) -> _Response:
    """Send a request without a client ID, and return the response after its correlation ID."""
    request = struct.pack(">hhih", *api, 0, -1) + body
    reader, writer = await asyncio.open_connection(host, port)
    try:
        writer.write(len(request).to_bytes(4) + request)
        response = await reader.readexactly(int.from_bytes(await reader.readexactly(4)))
        return _Response(response[4:])
    finally:
        writer.close()
