"""The client on each node, which generates the workload and records the history.

Unless the workload's arrivals are `blocking`, the client is open-loop: it sends each request at its
scheduled time, even if earlier requests are pending, and latency counts from that time (Schroeder,
Wierman and Harchol-Balter, NSDI 2006). As in Jepsen, a logical process has at most one pending
operation and is retired after an unknown outcome.
A read with an unknown outcome is recorded as `fail`, because it changed nothing.
"""

from bisect import bisect_right
from collections.abc import Iterator
from copy import copy
from functools import lru_cache
from itertools import accumulate, chain, islice, tee
from typing import Any

from capray.errors import invalid_value
from capray.record.record import CLIENT_TIMEOUT, Operation, Timeouts
from capray.replica.monotonic_clock import NEVER_US
from capray.replica.random_streams import ALONE, IN_BLOCKS, Stream
from capray.scenario.latency.distributions import Exponential, inverse_cdf_table
from capray.scenario.workload import LOG_OPERATIONS, Workload, zipf_thresholds
from capray.simulation.batched_random import sample_request_batches

OUTCOMES = ("ok", "fail", "info")


class Client:
    """A node's workload generator, with its pending operations and its completed history."""

    def __init__(
        self, workload: Workload, node: int, nodes: int, seed: int, deletes: str = "delete"
    ) -> None:
        """Create the client of `node`.

        `deletes` is the policy's kind of delete: `delete` for a key, `remove` for a set element
        that an earlier read returned, or `subtract` for a negative write to a counter.
        """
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
        # Levels have their own stream, so that mixing levels does not change the requests.
        self.level_stream = Stream(seed, "level", node) if self.levels else self.stream
        self.deletes = deletes
        # Whether the client appends and polls instead of writing and reading.
        self.uses_logs = False
        # For each key, the set elements that the last read returned, from which `remove` picks.
        self.last_read_elements: dict[str, list[Any]] = {}
        self.zipf = (
            zipf_thresholds(workload.keys, repr(workload.zipf_exponent))
            if workload.key_distribution == "zipfian"
            else ()
        )
        self.key_names = [f"k{i}" for i in range(workload.keys)]
        self.keys = workload.keys
        self.deadline_us = workload.deadline_us
        self.writes = 0
        self.request_count = 0
        self.idle_processes: list[int] = []  # Idle processes, with the most recently used last.
        self.process_count = 0
        self.open: dict[int, Operation] = {}  # Pending operations by request id, oldest first.
        # The fields `level`, `to` and `once` of requests that the replica has not received yet.
        self.request_options: dict[int, tuple[str, int, bool]] = {}
        self.history: list[Operation] = []
        self.timeout_errors: tuple[str, ...] = ()  # The errors that the policy declares.
        self.unanswered: list[Operation] = []  # The operations that were declared as timeouts.
        self.late_answers = 0

    def first_request_time(self) -> int:
        """Return the time of the client's first request, or `NEVER_US` if its rate is 0."""
        if not self.workload.rate:
            return NEVER_US
        if self.gaps:
            return self.sample_time_to_next_request()
        return self.even_gap * (self.node + 1) // self.nodes

    def sample_time_to_next_request(self) -> int:
        """Sample the number of microseconds until the next request."""
        if self.gaps is None:
            return self.even_gap
        return self.gaps.drawn(self.stream.word()) or 1

    def next_request(self) -> tuple[str, str, Any]:
        """Sample the next request as (operation, key, value)."""
        word = self.stream.word()
        low = word & 0xFFFFFFFF
        if self.zipf:
            key = self.key_names[min(bisect_right(self.zipf, low), len(self.key_names) - 1)]
        else:
            key = self.key_names[low * self.keys >> 32]
        if (word >> 32 & 0xFFFFFFFF) * 1_000_000 >> 32 < self.read_ppm:
            return "read", key, None
        subtract = False
        if self.delete_ppm:
            bits = self.stream.bits()
            if ((bits >> 32) * 1_000_000 >> 32) < self.delete_ppm:
                if self.deletes == "delete":
                    return "delete", key, None
                subtract = self.deletes == "subtract"
                seen = self.last_read_elements.get(key)
                if seen:
                    if self.update_ppm:
                        self.stream.bits()  # Consume as many random numbers as a write does.
                    return "remove", key, seen[(bits & 0xFFFFFFFF) * len(seen) >> 32]
        if self.workload.increments:
            return "increment", key, 1
        # Each client writes its own residue modulo the number of clients. Values are therefore
        # unique without a shared counter, and a checker can tell which write a read saw.
        value = 1 + self.node + self.nodes * self.writes
        self.writes += 1
        if self.update_ppm and self.stream.chance(self.update_ppm):
            return "update", key, value
        if self.workload.ttl_us:
            return "write-for", key, [value, self.workload.ttl_us]
        return "write", key, -value if subtract else value

    def generate_requests(self) -> Iterator[tuple[str, str, Any, int]]:
        """Yield requests forever as (operation, key, value, microseconds until the next one)."""
        while True:
            yield (*self.next_request(), self.sample_time_to_next_request())

    def sample_consistency_level(self) -> str:
        """Sample the next request's consistency level. "" means the policy's own setting."""
        bits = self.level_stream.below(1_000_000)
        return next((name for below, name in self.levels if bits < below), "")

    def begin(self, now: int, f: str, key: str, value: Any, final: bool = False) -> int:
        """Record the start of a client's operation, and return its request id.

        The operation is assigned to an idle logical client process, or to a new one if all are
        busy.
        """
        if self.uses_logs and f in LOG_OPERATIONS:
            f = LOG_OPERATIONS[f]
            value = 0 if final else value
        if self.idle_processes:
            process = self.idle_processes.pop()
        else:
            process = self.node + self.nodes * self.process_count
            self.process_count += 1
        self.request_count = request = self.request_count + 1
        # Lock requests never time out.
        timeout_us = self.deadline_us if f != "acquire" else NEVER_US - now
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
            deadline=now + timeout_us,
            final=final,
        )
        return request

    def oldest_deadline(self) -> int | None:
        """Return the deadline of the oldest pending operation that has one, or None."""
        for operation in self.open.values():
            deadline: int = operation.deadline  # type: ignore[assignment]  # Always set here.
            if deadline < NEVER_US:
                return deadline
        return None

    def time_out_overdue_operations(self, now: int) -> None:
        """End every operation whose deadline has passed with a timeout."""
        due = [
            request for request, operation in self.open.items() if (operation.deadline or 0) <= now
        ]
        for request in due:
            self.finish(now, request, "info", None, CLIENT_TIMEOUT)

    def snapshot_pending_operations(self, now: int) -> list[Operation]:
        """Return copies of the pending operations as timeouts, for a history that ends at `now`."""
        return [
            _set_outcome_without_result(copy(operation), now, "info", CLIENT_TIMEOUT)
            for operation in self.open.values()
        ]

    def abort_pending(self, now: int, error: str) -> None:
        """End all pending operations with `error`, because the server's connection was lost."""
        self.unanswered.extend(self.open.values())
        for request in list(self.open):
            self.finish(now, request, "info", None, error)

    def declared_timeouts(self) -> Timeouts:
        """Return this client's part of `Record.timeouts`."""
        return frozenset([op.identity for op in self.unanswered if op.type == "fail"])

    def finish(self, now: int, request: int, outcome: str, result: Any, error: str | None) -> bool:
        """Complete an operation. Returns False if it had already ended, and counts the late reply.

        After the outcome `info` (unknown), the logical client process is retired as in Jepsen,
        because the operation may still take effect. A read or a poll is recorded as `fail` instead,
        and its process is reused.
        """
        operation = self.open.pop(request, None)
        if operation is None:
            self.late_answers += 1
            return False
        if outcome == "ok":  # This is the common case.
            operation.type = "ok"
            operation.error = error
            operation.result = result
            operation.complete = now
            self.idle_processes.append(operation.process)
        elif _set_outcome_without_result(operation, now, outcome, error).type != "info":
            self.idle_processes.append(operation.process)
            if error in self.timeout_errors:
                self.unanswered.append(operation)
        if self.delete_ppm and operation.f == "read" and isinstance(operation.result, list):
            self.last_read_elements[str(operation.key)] = operation.result
        self.history.append(operation)
        return True


def _set_outcome_without_result(
    operation: Operation, now: int, outcome: str, error: str | None
) -> Operation:
    """Mark an operation as failed (`fail`) or as having an unknown outcome (`info`).

    A read or a poll always counts as failed, because it cannot have changed anything.
    """
    if outcome == "info" and operation.f in ("read", "poll"):
        outcome = "fail"
    elif outcome not in OUTCOMES:
        raise invalid_value("reply", outcome, "one of the outcomes ok, fail or info")
    operation.type = outcome  # type: ignore[assignment]
    operation.error = error
    if outcome != "info":
        operation.complete = now
    return operation


def cumulative_level_weights(workload: Workload) -> tuple[tuple[int, str], ...]:
    """Return (cumulative parts per million, level) for the workload's consistency levels."""
    sums = accumulate(round(share * 1_000_000) for _, share in workload.levels)
    return tuple(zip(sums, (level for level, _ in workload.levels)))


RequestSchedule = tuple[int, Iterator[tuple[str, str, Any, int]]]


@lru_cache(maxsize=128)
def _cached_request_schedule(
    workload: Workload, node: int, nodes: int, seed: int
) -> RequestSchedule:
    client = Client(workload, node, nodes, seed)
    first = client.first_request_time()
    requests = client.generate_requests()
    needs_single_draws = client.zipf or client.update_ppm or workload.increments or workload.ttl_us
    if IN_BLOCKS and client.gaps is not None and not needs_single_draws:
        # Each request uses two random numbers, and the first gap uses one.
        first_requests = islice(requests, ALONE // 2 - 1)
        requests = chain(
            first_requests, chain.from_iterable(sample_request_batches(client, client.gaps))
        )
    return first, tee(requests, 1)[0]


def request_schedule(client: Client, seed: int) -> RequestSchedule:
    """Return the time of a client's first request, and an iterator over all its requests.

    Trials with the same seed and workload send the same requests, so the samples are cached in the
    process. Together with the cached disk times (machine.py), this saves 6% of the built-in sweep's
    simulation time in plain Python and 3% when compiled. The cache is not used for deletes, which
    can depend on earlier reads, or for subclasses of `Client`.
    """
    if client.delete_ppm or type(client) is not Client:
        return client.first_request_time(), client.generate_requests()
    first, requests = _cached_request_schedule(client.workload, client.node, client.nodes, seed)
    return first, copy(requests)
