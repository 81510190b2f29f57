"""The node actor of a real trial, which owns one node's servers and its client.

All of a node's work happens in one thread with an asyncio loop and a network namespace of its own.
The requests come from the simulation's own `Client`, so a real trial and a simulated trial with the
same seed schedule the same requests for the same times. The node also polls its server for its role
and its log, and measures how late its own timers fire, which shows whether the machine was too
busy.
"""

from __future__ import annotations

import asyncio
import gc
import json
import signal
import threading
import time
from collections.abc import Coroutine
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from capray.real.database import Rejected
from capray.real.namespaces import enter_new_network, start_own_session
from capray.real.plan import TrialPlan
from capray.real.replica_log import ReplicaLog
from capray.real.server_processes import ServerProcesses
from capray.record.record import Operation, Version
from capray.simulation.nodes.client import Client, request_schedule

POLL_INTERVAL_S = 0.1
POLL_TIMEOUT_S = 3.0
LAG_INTERVAL_US = 50_000
BOOT_TIMEOUT_S = 180.0
MAX_ERROR_LENGTH = 80


class NodeResult(NamedTuple):
    """What one node contributes to the record."""

    history: list[Operation]
    versions: list[Version]
    is_log_current: bool  # Whether the replica's log could be read at the end of the trial.
    roles: list[tuple[int, int, str]]
    max_lag_us: int
    server_log: str


class NodeActor:
    """The Ray actor, which passes each call on to the node's own thread."""

    def __init__(self, plan: TrialPlan, number: int, directory: Path) -> None:
        start_own_session()
        self.node, self.loop = Node(plan, number, directory), asyncio.new_event_loop()
        threading.Thread(target=self.loop.run_forever, daemon=True).start()

    def call(self, method: str, *arguments: object) -> Any:
        """Run a coroutine method of `Node` in the node's thread, and return its result."""
        coroutine = getattr(self.node, method)(*arguments)
        return asyncio.run_coroutine_threadsafe(coroutine, self.loop).result()


class Node:
    """One node's servers, its client, and the observations of its replica."""

    def __init__(self, plan: TrialPlan, number: int, directory: Path) -> None:
        self.plan, self.scenario, self.number = plan, plan.scenario, number
        self.database = plan.database_on(number)
        self.servers = ServerProcesses(directory, self.database.files())
        self.client = Client(self.scenario.workload, number, self.scenario.nodes, plan.seed)
        self.has_replica = number in self.scenario.placement(self.client.names[0])
        self.log = ReplicaLog(number)
        self.roles: list[tuple[int, int, str]] = []
        self.role: str | None = None
        self.outage = ""  # While the node is down, this is the error that its client gets.
        self.unpaused = asyncio.Event()
        self.unpaused.set()
        self.polling = asyncio.Lock()
        self.poll_error = ""
        self.tasks: set[asyncio.Task[None]] = set()
        self.origin_s = 0.0  # The reading of the monotonic clock at the trial's time 0.
        self.max_lag_us = 0

    def now_us(self) -> int:
        """Return the microseconds since the start of the trial."""
        return round((time.monotonic() - self.origin_s) * 1e6)

    # ---- starting the cluster --------------------------------------------------------------------
    async def power_on(self) -> int:
        """Enter a new network namespace, which knows no connections, and return the thread's ID."""
        thread_id = enter_new_network()
        # The threads of the old executor would stay in the old namespace.
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor())
        if self.outage:
            self.outage = "connection refused"
        return thread_id

    async def boot(self) -> None:
        """Start the servers for the first time, and wait until this node sees a healthy cluster.

        The node does not wait if the plan has no first leader.
        """
        leader = self.plan.first_leader
        if leader is None:
            await self.restart()
            return
        with suppress(TimeoutError):
            async with asyncio.timeout(BOOT_TIMEOUT_S):
                await self.database.before_first_start(leader)
        await self.restart()
        await self.wait_until_ready()

    async def wait_until_ready(self) -> None:
        """Wait for a healthy cluster. Raise RuntimeError if a server exits or takes too long."""
        deadline_s, last_error = time.monotonic() + BOOT_TIMEOUT_S, ""
        while time.monotonic() < deadline_s and not self.servers.has_exited():
            try:
                if await asyncio.wait_for(self.database.is_ready(), POLL_TIMEOUT_S):
                    return
            except ImportError:  # Waiting cannot repair a broken installation of the client.
                raise
            except Exception as error:  # noqa: BLE001 (A starting server causes many errors.)
                last_error = f", and its client reports {describe_error(error)!r}"
            await asyncio.sleep(POLL_INTERVAL_S)
        problem = (
            "exited" if self.servers.has_exited() else f"was not ready in {BOOT_TIMEOUT_S:g} s"
        )
        raise RuntimeError(
            f"{self.database.name} on node {self.number} {problem}{last_error}; "
            f"the server's log says: {self.servers.summarize_log()}"
        )

    async def prepare(self) -> None:
        """Let the database create what the trial's keys need, and move its leadership. Nothing
        happens if the plan has no first leader.
        """
        keys = sorted({*self.client.names, *(request.key for request in self.scenario.requests)})
        if self.plan.first_leader is not None:
            async with asyncio.timeout(BOOT_TIMEOUT_S):
                await self.database.prepare(keys, self.plan.first_leader)

    async def settle(self) -> None:
        """Wait for a healthy cluster after `prepare` if the plan has a first leader, and exempt all
        objects so far from garbage collection.
        """
        if self.plan.first_leader is not None:
            await self.wait_until_ready()
        gc.freeze()  # A full collection of Ray's objects would stall the client for 50 ms.

    async def begin(self, origin_s: float) -> None:
        """Start the workload and the observations. `origin_s` is the trial's time 0."""
        self.origin_s = origin_s
        for job in (self._send_workload(), self._poll_forever(), self._measure_lag()):
            self._spawn(job)

    # ---- faults ----------------------------------------------------------------------------------
    async def crash(self, is_host_lost: bool) -> None:
        """Kill the servers, and end the client's pending requests with an error.

        If the host is lost, also close the client's connections and replace the client.
        """
        self.outage = "host down" if is_host_lost else self.outage or "connection refused"
        self.role = None
        self.servers.kill()
        self.client.lose(self.now_us(), "host down" if is_host_lost else "connection reset")
        if is_host_lost:
            self._spawn(self.database.close())
            self.database = self.plan.database_on(self.number)

    async def restart(self) -> None:
        """Start the servers on the files that they left."""
        self.outage = ""
        self.servers.start(self.database.commands())

    async def pause(self) -> None:
        """Stop the servers with SIGSTOP. New requests wait, as they do in the simulation."""
        self.unpaused.clear()
        self.servers.send_signal(signal.SIGSTOP)

    async def resume(self) -> None:
        """Continue the servers after `pause`."""
        self.servers.send_signal(signal.SIGCONT)
        self.unpaused.set()

    # ---- the client ------------------------------------------------------------------------------
    async def _send_workload(self) -> None:
        scenario = self.scenario
        due_us, requests = request_schedule(self.client, self.plan.seed)
        while due_us < scenario.load_us:
            function, key, value, gap_us = next(requests)
            await self._sleep_until(due_us)
            await self.request(due_us, function, key, value)
            due_us += gap_us
        if scenario.workload.rate or not scenario.requests:
            await self._sleep_until(scenario.final_us)
            for key in self.client.names:
                await self.request(scenario.final_us, "read", key, None, is_final=True)

    async def request(
        self, due_us: int, function: str, key: str, value: Any, is_final: bool = False
    ) -> None:
        """Send a read or a write that was due at `due_us`, without waiting for the response."""
        request_id = self.client.begin(due_us, function, key, value, is_final)
        operation = self.client.open[request_id]
        operation.invoke = max(due_us, self.now_us())
        self._spawn(self._attempt(request_id, operation, due_us + self.client.deadline_us))

    async def _attempt(self, request_id: int, operation: Operation, deadline_us: int) -> None:
        outcome, result, error = "ok", None, None
        try:
            async with asyncio.timeout((deadline_us - self.now_us()) / 1e6):
                if not self.outage:
                    await self.unpaused.wait()
                if self.outage:
                    raise Rejected(self.outage)
                if operation.f == "read":
                    result = json.loads(await self.database.read(str(operation.key)) or "null")
                else:
                    await self.database.write(str(operation.key), json.dumps(operation.value))
        except Rejected as rejection:
            outcome, error = "fail", str(rejection)[:MAX_ERROR_LENGTH]
        except Exception as failure:  # noqa: BLE001 (The outcome is then unknown.)
            outcome, error = "info", describe_error(failure)
        self.client.finish(max(self.now_us(), operation.invoke), request_id, outcome, result, error)

    # ---- observations ----------------------------------------------------------------------------
    async def _poll_forever(self) -> None:
        while True:
            await self._poll()
            await asyncio.sleep(POLL_INTERVAL_S)

    async def _poll(self) -> bool:
        """Record the server's role and its log, and return whether the log could be read."""
        self.poll_error = ""
        try:
            async with self.polling, asyncio.timeout(POLL_TIMEOUT_S):
                if self.outage or not self.unpaused.is_set():
                    return False
                role = await self.database.role()
                if role is not None and role != self.role and not self.outage:
                    self.role = role
                    self.roles.append((max(0, self.now_us()), self.number, role))
                if self.has_replica:
                    return await self.log.refresh(self.database.read_log, self.now_us)
        except Exception as error:  # noqa: BLE001 (The server's last known state remains valid.)
            self.poll_error = describe_error(error)
        return False

    async def _measure_lag(self) -> None:
        while (due_us := max(0, self.now_us()) + LAG_INTERVAL_US) < self.scenario.end_us:
            await self._sleep_until(due_us)
            self.max_lag_us = max(self.max_lag_us, self.now_us() - due_us)

    async def became_leader_at(self) -> int:
        """Return when this node last became the leader, or -1 if it never did."""
        return max((at_us for at_us, _, role in self.roles if role == "leader"), default=-1)

    async def finish(self) -> NodeResult:
        """Read the replica's log for the last time, and return everything that was observed."""
        end_us = self.scenario.end_us
        history = self.client.history + self.client.unfinished(end_us)
        roles = [change for change in self.roles if change[0] <= end_us]
        is_log_current = await self._poll()
        for task in self.tasks:
            task.cancel()
        log = self.servers.read_log()
        if self.poll_error:
            log += f"capray could not read this node's role or log at the end: {self.poll_error}\n"
        return NodeResult(history, self.log.versions, is_log_current, roles, self.max_lag_us, log)

    async def shut_down(self) -> None:
        """Kill the servers, so that they do not disturb the other clusters in the sandbox."""
        self.servers.kill()
        self._spawn(self.database.close())

    async def _sleep_until(self, due_us: int) -> None:
        await asyncio.sleep((due_us - self.now_us()) / 1e6)

    def _spawn(self, coroutine: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(coroutine)
        self.tasks.add(task)  # The loop itself keeps only a weak reference to a task.
        task.add_done_callback(self.tasks.discard)


def describe_error(error: BaseException) -> str:
    """Return a short text for a client's error, using the simulation's word for a timeout."""
    if isinstance(error, TimeoutError):
        return "timeout"
    return (str(error) or type(error).__name__)[:MAX_ERROR_LENGTH]
