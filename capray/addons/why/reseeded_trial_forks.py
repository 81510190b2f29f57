"""Forks of a running trial that continue with new seeds, for `capray why`.

Each fork is a child process from `os.fork`, which takes a few milliseconds and copies any state
that a policy may hold. A fork is identical to the trial up to the fork time. Then all its random
streams are reseeded (`capray.simulation.reseed`). By default, faults that have not yet begun are
cancelled, so that the forks show the effect of each fault.

The forks are the method here and not a shortcut, so they run even where `may_fork` is false.
A child only simulates and counts, and needs none of the system libraries that a fork endangers.
Windows cannot fork at all, so each fork repeats the trial from its start there, with the same result.
"""

import gc
import os
import signal
import sys
from collections import deque
from collections.abc import Callable, Iterable

import msgspec

from capray.common.this_machine import usable_cpus
from capray.errors import TrialsFailed, error_text
from capray.record.record import Record
from capray.scenario.scenario import Scenario
from capray.simulation.reseed import reseed_trial
from capray.simulation.trial import Trial

START = -1  # A time before the first event.

Count = Callable[[Record], int]


class ForkRunner:
    """A runner of forks of one trial. Each fork runs to `until` and is evaluated by `count`."""

    def __init__(self, scenario: Scenario, seed: int, until: int, count: Count) -> None:
        self.scenario = scenario
        self.seed = seed
        self.until = until
        self.count = count
        self.trial = Trial(scenario, seed)
        self.trial.now = START
        self.under_way: deque[tuple[int, int]] = deque()  # Each child's process ID and result pipe.
        self.most = usable_cpus()

    def run_forks(self, at: int, fork_seeds: Iterable[int], scheduled: bool = False) -> list[int]:
        """Fork the trial at the time `at` once for each seed in `fork_seeds`, and evaluate each
        fork.

        The result lists each fork's number of bad outcomes, such as lost writes.

        If `scheduled` is true, later faults still occur. Raises TrialsFailed if the policy raises
        an exception in a fork.
        """
        if sys.platform == "win32":
            return [self._replay_as_fork(at, fork_seed, scheduled) for fork_seed in fork_seeds]
        if at < self.trial.now:
            self.trial = Trial(self.scenario, self.seed)
        self.trial.advance(at)
        counts = []
        try:
            for fork_seed in fork_seeds:
                if len(self.under_way) == self.most:
                    counts.append(self._wait_for_oldest())
                self._start_fork(fork_seed, scheduled)
            while self.under_way:
                counts.append(self._wait_for_oldest())
        finally:
            # Forks remain only after an error or an interrupt.
            for process, pipe in self.under_way:
                os.kill(process, signal.SIGKILL)
                os.waitpid(process, 0)
                os.close(pipe)
            self.under_way.clear()
        return counts

    def _replay_as_fork(self, at: int, fork_seed: int, scheduled: bool) -> int:
        """Simulate the trial again up to the time `at`, and continue it as a fork would."""
        self.trial = Trial(self.scenario, self.seed)
        self.trial.advance(at)
        return _require_count(self._run_fork(fork_seed, scheduled))

    def _start_fork(self, fork_seed: int, scheduled: bool) -> None:
        if sys.platform == "win32":
            raise NotImplementedError("Windows cannot fork")
        read_end, write_end = os.pipe()
        process = os.fork()
        if process:
            os.close(write_end)
            self.under_way.append((process, read_end))
            return
        try:
            gc.disable()  # Garbage collection would touch, and therefore copy, all memory pages.
            answer = msgspec.msgpack.encode(self._run_fork(fork_seed, scheduled))
            while answer:
                answer = answer[os.write(write_end, answer) :]
        finally:
            os._exit(0)  # Skip the exit handlers and buffers that were inherited from the parent.

    def _run_fork(self, fork_seed: int, scheduled: bool) -> int | str:
        """Continue the trial with the new seed `fork_seed`.

        Return the number of bad outcomes, such as lost writes, or the text of an error. Faults that
        have not begun are cancelled unless `scheduled` is true.
        """
        trial = self.trial
        try:
            reseed_trial(trial, fork_seed)
            if not scheduled:
                trial.network.cancel_pending_faults()
            trial.advance(self.until)
            return self.count(trial.build_record(self.until))
        except Exception as error:  # noqa: BLE001  # (the parent reports a policy's error)
            return error_text(error)

    def _wait_for_oldest(self) -> int:
        """Wait for the oldest running fork, and return the result of `self.count` for its record."""
        process, pipe = self.under_way[0]
        with open(pipe, "rb", closefd=False) as answer:
            payload = answer.read()
        os.close(pipe)
        os.waitpid(process, 0)
        self.under_way.popleft()
        count = msgspec.msgpack.decode(payload) if payload else "its process was killed"
        return _require_count(count)


def _require_count(result: int | str) -> int:
    """Return a fork's count, or raise TrialsFailed if its result is the text of an error."""
    if isinstance(result, str):
        raise TrialsFailed(f"a fork of the trial with a new seed failed:\n{result}")
    return int(result)
