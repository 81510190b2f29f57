"""One node's client: what it asks when, and its history.

Decides: when which request is due; which process asks it; that an operation ends once, and a read of
unknown outcome is `fail`.
May not know: policies, the network.
Source: open loop after Schroeder, Wierman and Harchol-Balter, NSDI 2006 (latency counts from the
intended time).
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator
from copy import copy
from functools import lru_cache
from itertools import accumulate, chain, islice, tee
from typing import Any

from capray.errors import invalid_value
from capray.record.record import Operation
from capray.replica.monotonic_clock import NEVER_US
from capray.replica.random_streams import ALONE, IN_BLOCKS, Stream
from capray.scenario.latency.distributions import Exponential, inverse_cdf_table
from capray.scenario.workload import OF_LOGS, Workload, zipf_thresholds
from capray.simulation.batched_random import sample_request_batches

OUTCOMES = ("ok", "fail", "info")


class Client:
    """One node's client: its requests to come, those under way, and its finished history."""

    def __init__(
        self, workload: Workload, node: int, nodes: int, seed: int, deletes: str = "delete"
    ) -> None:
        """`deletes`: what a delete is here, `delete` (of a key), `remove` (of an element that a
        read of the key answered) or `subtract` (a counter's write of an amount below 0)."""
        self.workload = workload
        self.node = node
        self.nodes = nodes
        self.stream = Stream(seed, "client", node)
        gap = 1_000_000 / workload.rate if workload.rate else 0.0
        self.gaps = (
            inverse_cdf_table(Exponential(gap)) if workload.arrivals == "poisson" and gap else None
        )
        self.even_gap = max(1, round(gap))
        self.read_ppm = round(workload.read_share * 1_000_000)
        self.delete_ppm = round(workload.delete_share * 1_000_000)
        self.update_ppm = round(workload.update_share * 1_000_000)
        self.levels = cumulative_level_weights(workload)
        self.choices = Stream(seed, "level", node) if self.levels else self.stream
        self.deletes = deletes
        self.of_logs = False  # whether it appends and polls, in place of writing and reading
        # by key the elements that the last read found; where elements are removed
        self.seen: dict[str, list[Any]] = {}
        self.zipf = (
            zipf_thresholds(workload.keys, repr(workload.zipf_exponent))
            if workload.key_distribution == "zipfian"
            else ()
        )
        self.names = [f"k{i}" for i in range(workload.keys)]
        self.keys = workload.keys
        self.deadline_us = workload.deadline_us
        self.writes = 0
        self.asked = 0
        self.free: list[int] = []  # processes without an operation under way, the newest freed last
        self.slots = 0
        self.open: dict[int, Operation] = {}  # those under way, by request id, the oldest first
        # requests not yet handed over that say more: `level`, `to` and `once` of a Request
        self.wishes: dict[int, tuple[str, int, bool]] = {}
        self.history: list[Operation] = []
        self.late_answers = 0

    def first(self) -> int:
        """When the first request is due."""
        if not self.workload.rate:
            return NEVER_US
        return self.gap() if self.gaps else self.even_gap * (self.node + 1) // self.nodes

    def gap(self) -> int:
        """Microseconds to the next request."""
        if self.gaps is None:
            return self.even_gap
        return self.gaps.drawn(self.stream.word()) or 1

    def next_request(self) -> tuple[str, str, Any]:
        """What is asked now: (f, key, value)."""
        word = self.stream.word()
        low = word & 0xFFFFFFFF
        key = self.names[
            min(bisect_right(self.zipf, low), len(self.names) - 1)
            if self.zipf
            else low * self.keys >> 32
        ]
        if (word >> 32 & 0xFFFFFFFF) * 1_000_000 >> 32 < self.read_ppm:
            return "read", key, None
        subtract = False
        if self.delete_ppm:
            bits = self.stream.bits()
            if ((bits >> 32) * 1_000_000 >> 32) < self.delete_ppm:
                if self.deletes == "delete":
                    return "delete", key, None
                subtract = self.deletes == "subtract"
                seen = self.seen.get(key)
                if seen:
                    if self.update_ppm:
                        self.stream.bits()  # as for a write, which this is where nothing was seen
                    return "remove", key, seen[(bits & 0xFFFFFFFF) * len(seen) >> 32]
        if self.workload.increments:
            return "increment", key, 1
        value = 1 + self.node + self.nodes * self.writes
        self.writes += 1
        if self.update_ppm and self.stream.chance(self.update_ppm):
            return "update", key, value
        if self.workload.ttl_us:
            return "write-for", key, [value, self.workload.ttl_us]
        return "write", key, -value if subtract else value

    def requests(self) -> Iterator[tuple[str, str, Any, int]]:
        """All that is asked, each with the microseconds to the next: (f, key, value, gap)."""
        while True:
            yield (*self.next_request(), self.gap())

    def level(self) -> str:
        """The consistency that the next request asks for; "": the store's own."""
        bits = self.choices.below(1_000_000)
        return next((name for below, name in self.levels if bits < below), "")

    def begin(self, now: int, f: str, key: str, value: Any, final: bool = False) -> int:
        """An operation is invoked by a free process, or a new one.  Returns its request id."""
        if self.of_logs and f in OF_LOGS:
            f, value = OF_LOGS[f], 0 if final else value
        if self.free:
            process = self.free.pop()
        else:
            process = self.node + self.nodes * self.slots
            self.slots += 1
        self.asked = request = self.asked + 1
        patience = self.deadline_us if f != "acquire" else NEVER_US - now  # it stands in line
        self.open[request] = Operation(
            process=process,
            node=self.node,
            f=f,
            key=key,
            value=value,
            result=None,
            invoke=now,
            complete=None,
            type="info",
            intended=now,
            deadline=now + patience,
            final=final,
        )
        return request

    def oldest_deadline(self) -> int | None:
        """When the oldest open operation is given up; None where none is open."""
        for operation in self.open.values():
            deadline: int = operation.deadline  # type: ignore[assignment]  # an open one has it
            if deadline < NEVER_US:
                return deadline
        return None

    def expire(self, now: int) -> None:
        """Give up every operation whose deadline has come."""
        due = [
            request for request, operation in self.open.items() if (operation.deadline or 0) <= now
        ]
        for request in due:
            self.finish(now, request, "info", None, "timeout")

    def unfinished(self, now: int) -> list[Operation]:
        """The operations still open, as a history that ends `now` shows them: a write is `info`, a
        read `fail`. They stay open."""
        return [_end(copy(one), now, "info", "timeout") for one in self.open.values()]

    def lose(self, now: int, error: str) -> None:
        """The connection to the store is gone with every operation under way."""
        for request in list(self.open):
            self.finish(now, request, "info", None, error)

    def finish(self, now: int, request: int, outcome: str, result: Any, error: str | None) -> bool:
        """An operation ends; False for an answer that came too late, which is only counted. After an
        `info` its process is not used again: the operation may still take effect."""
        operation = self.open.pop(request, None)
        if operation is None:
            self.late_answers += 1
            return False
        if outcome == "ok":  # most are
            operation.type, operation.error = "ok", error
            operation.result, operation.complete = result, now
            self.free.append(operation.process)
        elif _end(operation, now, outcome, error).type != "info":
            self.free.append(operation.process)
        if self.delete_ppm and operation.f == "read" and isinstance(operation.result, list):
            self.seen[str(operation.key)] = operation.result
        self.history.append(operation)
        return True


def _end(operation: Operation, now: int, outcome: str, error: str | None) -> Operation:
    """Write down that an operation has no result. A read, or a poll, of unknown outcome changed
    nothing: it is `fail`."""
    if outcome == "info" and operation.f in ("read", "poll"):
        outcome = "fail"
    elif outcome not in OUTCOMES:
        raise invalid_value("reply", outcome, "the outcome ok, fail or info")
    operation.type = outcome  # type: ignore[assignment]
    operation.error = error
    if outcome != "info":
        operation.complete = now
    return operation


def cumulative_level_weights(workload: Workload) -> tuple[tuple[int, str], ...]:
    """Each level with its share of a million, added up."""
    sums = accumulate(round(share * 1_000_000) for _, share in workload.levels)
    return tuple(zip(sums, (level for level, _ in workload.levels)))


Script = tuple[int, Iterator[tuple[str, str, Any, int]]]


@lru_cache(maxsize=128)
def _usual_script(workload: Workload, node: int, nodes: int, seed: int) -> Script:
    client = Client(workload, node, nodes, seed)
    first, requests = client.first(), client.requests()
    unusual = client.zipf or client.update_ppm or workload.increments or workload.ttl_us
    if IN_BLOCKS and client.gaps is not None and not unusual:
        singly = islice(requests, ALONE // 2 - 1)  # two outputs each, and the first gap
        requests = chain(singly, chain.from_iterable(sample_request_batches(client, client.gaps)))
    return first, tee(requests, 1)[0]


def request_schedule(client: Client, seed: int) -> Script:
    """When a client's first request is due, and all its requests.

    Trials that share a seed and a workload ask alike, whatever their policy and faults: what one of
    them drew the others of this process read. With the disks' times (machine.py) that saves 6 % of
    the main job's simulation in plain Python, 3 % compiled. But what is deleted can depend on what
    was read, and a subclass may ask what it likes."""
    if client.delete_ppm or type(client) is not Client:
        return client.first(), client.requests()
    first, requests = _usual_script(client.workload, client.node, client.nodes, seed)
    return first, copy(requests)
