"""The node actor of a real trial, which owns one node's servers and its client.

All of a node's work happens in one thread with an asyncio loop and a network namespace of its own.
The requests come from the simulation's own `Client`, so a real trial and a simulated trial with the
same seed schedule the same requests for the same times. The node also polls its server for its role
and its log, and measures how late its own timers fire, which shows whether the machine was too
busy.

A server that does not report its role within 3 s counts as down.
"""

import asyncio
import gc
import json
import threading
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple

from capray.addons.real_servers import unix
from capray.addons.real_servers.clean_stops import CleanStops, StopReport
from capray.addons.real_servers.cost import poll_interval_us
from capray.addons.real_servers.database import (
    MAX_ERROR_LENGTH,
    POLL_TIMEOUT_S,
    Database,
    LogDatabase,
    Rejected,
    TimedOut,
    describe_error,
    was_unsent,
)
from capray.addons.real_servers.leadership import publish_claim
from capray.addons.real_servers.network.namespaces import enter_new_network, start_own_session
from capray.addons.real_servers.plan import TrialPlan
from capray.addons.real_servers.replica_log import ReplicaLog
from capray.addons.real_servers.server_processes import ServerProcesses
from capray.measures.inputs.leadership_spans import STOPPED
from capray.record.record import Operation, Timeouts, Version
from capray.replica import Action
from capray.simulation.net.wire_interface import EXITED
from capray.simulation.nodes.client import Client, request_schedule

RETRY_INTERVAL_S = 0.1
LAST_POLL_RETRY_S = 0.5
LAG_INTERVAL_US = 50_000
BOOT_TIMEOUT_S = 180.0
FINAL_READS_AT_ONCE = 8
FINAL_BATCHES_US = 5_000_000  # After this time, all remaining final reads are sent together.


class NodeResult(NamedTuple):
    """What one node contributes to the record."""

    history: list[Operation]
    versions: list[Version]
    is_log_current: bool  # Whether the replica's log could be read at the end of the trial.
    roles: list[tuple[int, int, str]]
    max_lag_us: int
    server_log: str
    log_error: str = ""  # Why the log of a replica that no fault has crashed could not be read.
    # The time at which each action finished, and the reason if it was refused, by fault.
    actions: tuple[tuple[int, int, str], ...] = ()
    stops: tuple[tuple[int, StopReport], ...] = ()  # Each clean stop, with its fault.
    timeouts: Timeouts = frozenset()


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
        self.plan, self.scenario, self.number = plan, plan.extended_scenario, number
        self.directory, self.log = directory, ReplicaLog(number)
        self.database = self._new_database()
        self.servers = ServerProcesses(directory, self.database.files())
        self.client = Client(self.scenario.workload, number, self.scenario.nodes, plan.seed)
        self.client.uses_logs = self.scenario.keeps_logs
        # Sampling a rare, long pause first computes a table, which would stall a running client.
        self.workload = list(self._sample_workload())
        self.keys = sorted({*self.client.key_names, *(each.key for each in self.scenario.requests)})
        self.has_replica = any(number in self.scenario.placement(key) for key in self.keys)
        self.is_client_new = False  # Whether the host was lost, and has not been restarted yet.
        self.roles: list[tuple[int, int, str]] = []
        self.role: str | None = None
        self.outage = ""  # While the node is down, this is the error that its client gets.
        self.unpaused = asyncio.Event()
        self.unpaused.set()
        self.polling = asyncio.Lock()
        self.poll_error = ""
        self.tasks: set[asyncio.Task[None]] = set()
        self.attempts: set[asyncio.Task[None]] = set()  # The tasks of the pending requests.
        self.operator: asyncio.Task[None] | None = None  # The task of `Database.operate`.
        self.final_batches = asyncio.Lock()  # It is held while batches of final reads remain.
        self.origin_s = 0.0  # The reading of the monotonic clock at the trial's time 0.
        self.max_lag_us = 0
        self.max_lag_at_us = 0
        self.open_actions: set[int] = set()  # The faults whose actions have not finished.
        self.actions: list[tuple[int, int, str]] = []
        self.pauses: set[int] = set()  # The faults that pause this node.
        self.stops = CleanStops(self)

    def now_us(self) -> int:
        """Return the microseconds since the start of the trial."""
        return round((time.monotonic() - self.origin_s) * 1e6)

    def _new_database(self) -> Database:
        database = self.plan.database_on(self.number)
        database.directory, database.known_log = self.directory, self.log.entries
        database.reads_per_second = self.scenario.workload.rate * self.scenario.workload.read_share
        return database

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
        for command in self.database.setup_commands():
            if await asyncio.to_thread(self.servers.run_once, command):
                raise self._start_error("could not be set up")
        leader = self.plan.first_leader
        if leader is None:
            self.servers.start(self.database.commands())
            return
        with suppress(TimeoutError):
            async with asyncio.timeout(BOOT_TIMEOUT_S):
                await self.database.before_first_start(leader)
        self.servers.start(self.database.commands())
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
                report = f", and its client reports {describe_error(error)!r}"
                if report != last_error:
                    self.servers.note(f"the server is not ready yet{report}")
                last_error = report
            await asyncio.sleep(RETRY_INTERVAL_S)
        problem = (
            "exited" if self.servers.has_exited() else f"was not ready in {BOOT_TIMEOUT_S:g} s"
        )
        raise self._start_error(problem + last_error)

    @asynccontextmanager
    async def _start_step(self, goal: str, further_s: float = 0) -> AsyncIterator[None]:
        """Limit the time of one step of the start, and name its `goal` in the error."""
        try:
            async with asyncio.timeout(BOOT_TIMEOUT_S + further_s):
                yield
        except TimeoutError:
            raise self._start_error(f"timed out while it tried to {goal}") from None

    def _start_error(self, problem: str) -> RuntimeError:
        return RuntimeError(
            f"{self.database.name} on node {self.number} {problem}; "
            f"the server's log says: {self.servers.summarize_log()}"
        )

    async def prepare(self) -> None:
        """Let the database create what the trial's keys need, and move its leadership. Nothing
        happens if the plan has no first leader.
        """
        if self.plan.first_leader is not None:
            async with self._start_step("prepare its data"):
                await self.database.prepare(self.keys, self.plan.first_leader)

    async def settle(self) -> None:
        """Wait for a healthy cluster after `prepare` if the plan has a first leader, and start
        the client.
        """
        self.database.is_prepared = True
        if self.plan.first_leader is not None:
            await self.wait_until_ready()
        async with self._start_step("connect its client"):
            await self.database.start_client(self.keys)

    async def warm_up(self) -> None:
        """Let the database warm up, and exempt all objects so far from garbage collection."""
        async with self._start_step("warm up", 2 * self.database.warm_up_time_us() / 1e6):
            await self.database.warm_up(self.keys)
        gc.freeze()  # A full collection of Ray's objects would stall the client for 50 ms.

    async def describe_cluster(self) -> dict[str, str]:
        """Return the database's facts about the cluster, or none if no leader was waited for."""
        if self.plan.first_leader is None:
            return {}
        async with self._start_step("describe its cluster"):
            return await self.database.describe_cluster()

    async def begin(self, origin_s: float, started_at: str = "unknown") -> None:
        """Start the workload and the observations.

        `origin_s` is the trial's time 0 on the monotonic clock, and `started_at` on the wall clock.
        """
        self.origin_s = origin_s
        self.servers.note(f"time 0 of the trial is {started_at}")
        self._start_operator()
        for job in (self._end_warm_up, self._send_workload, self._poll_forever, self._measure_lag):
            self.spawn(job())

    async def _end_warm_up(self) -> None:
        """End the unrecorded requests before they can repair what a fault does to the replicas."""
        database = self.database  # A host crash replaces this attribute.
        first_request_us = self.workload[0][0] if self.workload else 0
        scripted_us = [it.at_us for it in self.scenario.requests]
        faults_us = [it.at_us for it in self.scenario.faults]
        await self._sleep_until(min([first_request_us, *scripted_us, *faults_us]))
        database.end_warm_up()

    # ---- faults ----------------------------------------------------------------------------------
    async def freeze(self) -> None:
        """Stop the servers with SIGSTOP, because their host is about to crash."""
        self.servers.send_signal(unix.SIGSTOP)

    async def crash(self, is_host_lost: bool) -> None:
        """Kill the servers, and end the client's pending requests with an error.

        If the host is lost, also close the client's connections and replace the client.
        """
        self.outage = "host down" if is_host_lost else self.outage or "connection refused"
        self.role = None
        publish_claim(self.directory, self.roles, is_leader=False)
        self._stop_operator()
        self.servers.kill()
        self.stops.note_exit()
        for fault in list(self.open_actions):
            self._finish_action(fault)
        self.pauses.clear()  # A crash ends a pause.
        self.unpaused.set()
        for attempt in self.attempts:  # A pending poll must not consume records that nobody sees.
            attempt.cancel()
        self.client.abort_pending(
            self.now_us(), "host down" if is_host_lost else "connection reset"
        )
        if is_host_lost:
            self.spawn(self.database.close())
            self.database = self._new_database()
            self.database.is_prepared = self.is_client_new = True

    async def restart(self) -> None:
        """Start the servers on the files that they left, now or when a clean stop has ended."""
        if self.stops.is_shutting_down:
            self.stops.is_start_due = True
            return
        self.outage = ""
        self.servers.start(self.database.commands())
        self.stops.note_start()
        if self.is_client_new:
            self.is_client_new = False
            self.spawn(self._note_failure("client", lambda: self.database.start_client(self.keys)))
        self._start_operator()

    async def stop(self, fault: int, grace_us: int, switchover_first: bool) -> None:
        """Begin a clean stop, and return without waiting for the servers' exit."""
        self.stops.begin(fault, grace_us, switchover_first)

    async def report_stop(self, fault: int) -> StopReport:
        """Return how far the stop of `fault` has come."""
        return self.stops.reports[fault]

    async def pause(self, fault: int = -1) -> None:
        """Stop the servers with SIGSTOP until `resume` is called for `fault`, or until they end.

        As in the simulation, new requests wait, and a node that is down has nothing to pause.
        """
        if not self.outage:
            self.pauses.add(fault)
            self.unpaused.clear()
            self._stop_operator()
            self.servers.send_signal(unix.SIGSTOP)

    async def resume(self, fault: int = -1) -> None:
        """End the pause of `fault`, and continue the servers if no other fault has paused them."""
        if self.pauses == {fault}:
            self.servers.send_signal(unix.SIGCONT)
            self.unpaused.set()
            self._start_operator()
        self.pauses.discard(fault)

    async def act(self, action: Action) -> None:
        """Kill one process, or let the database begin an operator's action."""
        self.open_actions.add(action.fault)
        if self.outage or not self.unpaused.is_set():
            self._finish_action(action.fault, f"the node is {'down' if self.outage else 'paused'}")
        elif action.process not in self.database.process_commands:
            self.spawn(self._carry_out(action))
        elif not self.servers.kill_one(self.database.process_commands[action.process]):
            self._finish_action(action.fault, f"{action.process} is not running")

    async def end_action(self, action: Action) -> None:
        """Restart the process that `act` has killed, unless the whole node has crashed since."""
        if action.process in self.database.process_commands and action.fault in self.open_actions:
            position = self.database.process_commands[action.process]
            self.servers.restart_one(position, self.database.commands()[position])

    async def _carry_out(self, action: Action) -> None:
        try:
            await self.database.on_action(action)
        except Exception as error:  # noqa: BLE001 (Each client library has its own errors.)
            self._finish_action(action.fault, describe_error(error))
        self._finish_action(action.fault)

    def _finish_action(self, fault: int, why: str = "") -> None:
        if fault in self.open_actions:
            self.open_actions.remove(fault)
            self.actions.append((fault, self.now_us(), why))

    def _start_operator(self) -> None:
        self._stop_operator()
        self.operator = self.spawn(self._note_failure("operator", self.database.operate))

    def _stop_operator(self) -> None:
        if self.operator is not None:
            self.operator.cancel()

    async def _note_failure(self, name: str, job: Callable[[], Awaitable[None]]) -> None:
        try:
            await job()
        except Exception as error:  # noqa: BLE001 (Nobody awaits this task.)
            self.servers.note(f"the {name} failed at {self.now_us() / 1e6:.3f} s: {error!r}")

    # ---- the client ------------------------------------------------------------------------------
    def _sample_workload(self) -> Iterator[tuple[int, str, str, Any]]:
        """Yield the time, the function, the key and the value of each request."""
        due_us, requests = request_schedule(self.client, self.plan.seed)
        while due_us < self.scenario.load_us:
            function, key, value, gap_us = next(requests)
            yield due_us, function, key, value
            due_us += gap_us

    async def _send_workload(self) -> None:
        scenario = self.scenario
        for due_us, function, key, value in self.workload:
            await self._sleep_until(due_us)
            await self.request(due_us, function, key, value)
        if scenario.final_read_count:
            await self._sleep_until(scenario.final_us)
            async with self.final_batches:
                await self._send_final_reads()

    async def _send_final_reads(self) -> None:
        """Read the keys in batches, because hundreds of simultaneous reads would time out."""
        keys, due_us = self.scenario.final_keys(self.number), self.scenario.final_us
        for sent, key in enumerate(keys):
            has_time = due_us < self.scenario.final_us + FINAL_BATCHES_US
            if sent and sent % FINAL_READS_AT_ONCE == 0 and has_time:
                await asyncio.wait(self.attempts)
                due_us = self.now_us()
            await self.request(due_us, "read", key, None, is_final=True)
        if len(keys) > FINAL_READS_AT_ONCE:  # The last batch can begin after the planned end.
            await asyncio.wait(self.attempts)

    async def request(
        self, due_us: int, function: str, key: str, value: Any, is_final: bool = False
    ) -> None:
        """Send a read or a write that was due at `due_us`, without waiting for the response."""
        request_id = self.client.begin(due_us, function, key, value, is_final)
        operation = self.client.open[request_id]
        operation.invoke = max(due_us, self.now_us())
        task = self.spawn(self._attempt(request_id, operation, due_us + self.client.deadline_us))
        self.attempts.add(task)
        task.add_done_callback(self.attempts.discard)

    async def _attempt(self, request_id: int, operation: Operation, deadline_us: int) -> None:
        outcome, result, error = "ok", None, None
        try:
            async with asyncio.timeout((deadline_us - self.now_us()) / 1e6):
                if not self.outage:
                    await self.unpaused.wait()
                if self.outage:
                    raise Rejected(self.outage)
                result = await self._perform(operation)
        except Rejected as rejection:
            outcome, error = "fail", str(rejection)[:MAX_ERROR_LENGTH]
            if isinstance(rejection, TimedOut):
                self.client.unanswered.append(operation)
        except Exception as failure:  # noqa: BLE001 (A client library can raise anything.)
            outcome, error = "fail" if was_unsent(failure) else "info", describe_error(failure)
            if isinstance(failure, ConnectionResetError) or self.database.is_timeout(failure):
                self.client.unanswered.append(operation)
        self.client.finish(max(self.now_us(), operation.invoke), request_id, outcome, result, error)

    async def _perform(self, operation: Operation) -> Any:
        """Pass an operation to the database's client, and return the operation's result."""
        key, database = str(operation.key), self.database
        if operation.f == "read":
            return json.loads(await database.read(key) or "null")
        if operation.f == "poll":
            assert isinstance(database, LogDatabase)
            records = await database.poll(key, operation.value)
            return [[offset, json.loads(value)] for offset, value in records]
        position = await database.write(key, json.dumps(operation.value))
        if database.last_write_wins:
            operation.ts = position
        return position if operation.f == "append" else None

    # ---- observations ----------------------------------------------------------------------------
    async def _poll_forever(self) -> None:
        nodes = self.scenario.nodes
        interval_s = poll_interval_us(self.plan.database, nodes) / 1e6
        await self._poll()  # A fault at time 0 must already find the leader.
        await asyncio.sleep(interval_s * (self.number + 1) / nodes)  # The nodes take turns.
        while True:
            await self._poll()
            await asyncio.sleep(interval_s)

    async def _poll(self) -> bool:
        """Record the server's role and its log, and return whether the log could be read."""
        has_responded = False
        try:
            async with self.polling, asyncio.timeout(POLL_TIMEOUT_S):
                self.poll_error = "" if self.unpaused.is_set() else "paused"
                if self.outage or self.poll_error:
                    return False
                self._record_role(await self.database.role())
                has_responded = True
                if self.has_replica:
                    return await self.log.refresh(self.database.read_log, self.now_us)
        except Exception as error:  # noqa: BLE001 (The next poll tries again.)
            self.poll_error = describe_error(error)
            # A paused server keeps its role, as in the simulation.
            if self.roles and not has_responded and self.unpaused.is_set():
                self._record_role(STOPPED)
        return False

    def _record_role(self, role: str | None) -> None:
        if role is not None and role != self.role and not self.outage:
            self.role = role
            self.roles.append((max(0, self.now_us()), self.number, role))
            publish_claim(self.directory, self.roles, is_leader=role == "leader")

    def record_exit(self) -> None:
        """End this node's role at the exit of a clean stop, if the database has roles."""
        if self.roles:
            self._record_role(EXITED)

    async def _measure_lag(self) -> None:
        while (due_us := max(0, self.now_us()) + LAG_INTERVAL_US) < self.scenario.end_us:
            await self._sleep_until(due_us)
            if (lag_us := self.now_us() - due_us) > self.max_lag_us:
                self.max_lag_us = lag_us
                self.max_lag_at_us = due_us

    async def finish(self) -> NodeResult:
        """Read the replica's log for the last time, and return everything that was observed."""
        end_us = self.scenario.end_us
        async with self.final_batches:
            history = self.client.history + self.client.snapshot_pending_operations(end_us)
        roles = [change for change in self.roles if change[0] <= end_us]
        # A replica can be unreadable for an instant, such as Redis while it loads a snapshot.
        give_up_s = time.monotonic() + LAST_POLL_RETRY_S
        while not (is_log_current := await self._poll()) and self.poll_error:
            if time.monotonic() >= give_up_s:
                break
            await asyncio.sleep(RETRY_INTERVAL_S)
        error = "" if self.outage else self.poll_error
        for task in self.tasks:
            task.cancel()
        if error:
            self.servers.note(f"this node's role or log could not be read at the end: {error}")
        if self.max_lag_us:
            lag = f"{self.max_lag_us / 1e3:.0f} ms at {self.max_lag_at_us / 1e6:.2f} s"
            self.servers.note(f"the longest delay of this node's timers was {lag}")
        has_log = self.has_replica and type(self.database).read_log is not Database.read_log
        observed = (history, self.log.versions, is_log_current, roles, self.max_lag_us)
        faults = (tuple(self.actions), tuple(self.stops.reports.items()))
        logs = (self.servers.read_log(), error if has_log else "")
        return NodeResult(*observed, *logs, *faults, self.client.declared_timeouts())

    async def shut_down(self) -> None:
        """Kill the servers, so that they do not disturb the other clusters in the sandbox."""
        self.servers.kill()
        self.spawn(self.database.close())

    async def _sleep_until(self, due_us: int) -> None:
        await asyncio.sleep((due_us - self.now_us()) / 1e6)

    def spawn(self, coroutine: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Run a coroutine beside the node's other work, at most until the end of the trial."""
        task = asyncio.create_task(coroutine)
        self.tasks.add(task)  # The loop itself keeps only a weak reference to a task.
        task.add_done_callback(self.tasks.discard)
        return task
