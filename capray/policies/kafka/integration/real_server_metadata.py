"""Ask one real Kafka broker which brokers and leaders it knows.

librdkafka chooses the broker that it asks, so it cannot show the view of an isolated broker. This
module sends version 4 of the request Metadata itself (Kafka's protocol guide, API key 3).
"""

from __future__ import annotations

import asyncio
import struct
from io import BytesIO
from typing import NamedTuple

# The API key and version, a correlation ID, no client ID, all topics, and no creation of topics.
REQUEST = struct.pack(">hhihi?", 3, 4, 0, -1, -1, False)


class Metadata(NamedTuple):
    """The number of live brokers, and the leader of each topic's only partition."""

    brokers: int
    leaders: dict[str, int]


async def ask_broker(host: str, port: int) -> Metadata:
    """Return the metadata of the broker at this address."""
    reader, writer = await asyncio.open_connection(host, port)
    try:
        writer.write(len(REQUEST).to_bytes(4) + REQUEST)
        return _parse(
            BytesIO(await reader.readexactly(int.from_bytes(await reader.readexactly(4))))
        )
    finally:
        writer.close()


def _parse(response: BytesIO) -> Metadata:
    def number(size: int = 4) -> int:
        return int.from_bytes(response.read(size), signed=True)

    def text() -> str:
        return response.read(max(0, number(2))).decode()

    _correlation_id, _throttle_ms, brokers = number(), number(), number()
    for _ in range(brokers):
        _id, _host, _port, _rack = number(), text(), number(), text()
    _cluster, _controller, leaders = text(), number(), {}
    for _ in range(number()):
        _error, topic, is_internal = number(2), text(), number(1)
        for _ in range(number()):
            _error, _partition, leader = number(2), number(), number()
            _replicas, _in_sync = response.read(4 * number()), response.read(4 * number())
            if not is_internal:
                leaders[topic] = leader
    return Metadata(brokers, leaders)
