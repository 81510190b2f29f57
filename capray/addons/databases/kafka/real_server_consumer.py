"""The consumer on a node of a real Kafka cluster, which fetches all topics in a thread."""

import asyncio
import json
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from concurrent.futures import Future
from contextlib import closing
from typing import Any

Records = list[tuple[int, str]]
CHECK_INTERVAL_S = 0.02
GATHER_S = 0.02  # How long a read of a whole topic waits for others to share its consumer.


def _new_consumer(options: Mapping[str, Any], topics: Sequence[str]) -> Any:
    from confluent_kafka import Consumer, TopicPartition

    # The library requires a group, although the consumer assigns itself its partitions.
    group = {"group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    consumer = Consumer({**options, **group})
    consumer.assign([TopicPartition(topic, 0, 0) for topic in topics])
    return consumer


class TopicReader:
    """Reads whole topics with a new consumer, as the final polls of a trial do.

    Reads that begin together share one consumer. A consumer starts a thread and a connection for each
    broker, so one for each topic made all final polls time out on a busy machine.
    """

    def __init__(self, options: Mapping[str, Any], timeout_s: float) -> None:
        self._options = {**options, "fetch.wait.max.ms": 10, "enable.partition.eof": True}
        self._timeout_s = timeout_s
        self._waiting: dict[str, Future[Records]] = {}

    async def read_to_end(self, topic: str, start: int) -> Records:
        """Return all records of a topic from the offset `start` on."""
        if not self._waiting:
            asyncio.get_running_loop().call_later(GATHER_S, self._start_reading)
        if topic not in self._waiting:
            self._waiting[topic] = Future()
            self._waiting[topic].set_running_or_notify_cancel()  # It outlasts a request's deadline.
        records = await asyncio.wrap_future(self._waiting[topic])
        return [record for record in records if record[0] >= start]

    def _start_reading(self) -> None:
        waiting, self._waiting = self._waiting, {}
        threading.Thread(target=self._read, args=(waiting,), daemon=True).start()

    def _read(self, waiting: dict[str, Future[Records]]) -> None:
        """Fetch until the end of each topic. A topic without a leader is left to time out."""
        from confluent_kafka import KafkaError

        until_s = time.monotonic() + self._timeout_s
        records: defaultdict[str, Records] = defaultdict(list)
        with closing(_new_consumer(self._options, list(waiting))) as consumer:
            while waiting and time.monotonic() < until_s:
                if (message := consumer.poll(0.1)) is None or message.topic() not in waiting:
                    continue
                if message.error() is None:
                    records[message.topic()].append((message.offset(), message.value().decode()))
                elif message.error().code() == KafkaError._PARTITION_EOF:
                    waiting.pop(message.topic()).set_result(records[message.topic()])
        for future in waiting.values():
            future.set_exception(TimeoutError())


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
            with closing(_new_consumer({**options, **statistics}, topics)) as consumer:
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
