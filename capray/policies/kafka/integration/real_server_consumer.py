"""The consumer on a node of a real Kafka cluster, which fetches all topics in a thread."""

from __future__ import annotations

import asyncio
import json
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from contextlib import closing
from typing import Any

Records = list[tuple[int, str]]
CHECK_INTERVAL_S = 0.02


def _new_consumer(options: Mapping[str, Any], topics: Sequence[str], start: int) -> Any:
    from confluent_kafka import Consumer, TopicPartition

    # The library requires a group, although the consumer assigns itself its partitions.
    group = {"group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    consumer = Consumer({**options, **group})
    consumer.assign([TopicPartition(topic, 0, start) for topic in topics])
    return consumer


def read_to_end(options: Mapping[str, Any], topic: str, start: int, timeout_s: float) -> Records:
    """Return all records from the offset `start` on, using a new consumer. This call blocks."""
    with closing(_new_consumer({**options, "fetch.wait.max.ms": 10}, [topic], start)) as consumer:
        _, end = consumer.get_watermark_offsets(consumer.assignment()[0], timeout=timeout_s)
        messages = consumer.consume(end - start, timeout=timeout_s) if end > start else []
        if len(messages) < end - start or any(message.error() for message in messages):
            raise TimeoutError
        return [(message.offset(), message.value().decode()) for message in messages]


class BackgroundConsumer:
    """Fetches records continuously, and keeps them until a poll takes them."""

    def __init__(self) -> None:
        self._fetched: defaultdict[str, Records] = defaultdict(list)
        self._responses: Counter[str] = Counter()  # How often each topic's leader has responded.
        self._received: dict[int, int] = {}  # The number of responses from each broker.

    def start(
        self, options: Mapping[str, Any], topics: Sequence[str], closed: threading.Event
    ) -> None:
        """Fetch `topics` from their beginning, until `closed` is set."""
        loop = asyncio.get_running_loop()
        statistics = {"statistics.interval.ms": 100, "stats_cb": self._count_responses}

        def store(message: Any) -> None:
            self._fetched[message.topic()].append((message.offset(), message.value().decode()))

        def fetch() -> None:
            with closing(_new_consumer({**options, **statistics}, topics, 0)) as consumer:
                while not closed.is_set():
                    if (message := consumer.poll(0.5)) is not None and message.error() is None:
                        loop.call_soon_threadsafe(store, message)

        threading.Thread(target=fetch, daemon=True).start()

    async def poll(self, topic: str, timeout_us: int) -> Records:
        """Wait for new records. As in the simulation, a poll returns none only if the timeout has
        passed and the topic's leader has responded.
        """
        until_s, responses = time.monotonic() + timeout_us / 1e6, self._responses[topic]
        while not self._fetched[topic]:
            if time.monotonic() >= until_s and self._responses[topic] > responses:
                break
            await asyncio.sleep(CHECK_INTERVAL_S)
        return self._fetched.pop(topic)

    def _count_responses(self, text: str) -> None:
        """Note the topics whose leader has responded, which only the statistics reveal."""
        statistics = json.loads(text)
        brokers = [each for each in statistics["brokers"].values() if each["source"] != "logical"]
        received = {broker["nodeid"]: broker["rx"] for broker in brokers}
        for topic, details in statistics["topics"].items():
            partition = details["partitions"].get("0", {})
            if partition.get("fetch_state") == "active" and (leader := partition["broker"]) >= 0:
                self._responses[topic] += received.get(leader, 0) > self._received.get(leader, 0)
        self._received = received
