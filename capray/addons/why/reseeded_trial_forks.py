"""Forks of a running trial that continue with new seeds, for `capray why`.

A fork is identical to the trial up to the fork time. Then all its random streams are reseeded
(`capray.simulation.reseed`). By default, faults that have not yet begun are cancelled, so that the
forks show the effect of each fault.

Each worker of a `ProcessPool` simulates the trial up to the fork time, and copies it with `os.fork`,
which takes a few milliseconds and copies any state that a policy may hold. Threads would not survive
that. If a policy has started some, as Polars does, each fork therefore repeats the trial from its
start, with the same result. So does each fork on Windows.
"""

import gc
import os
import sys
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from itertools import batched
from math import ceil

import msgspec
import psutil

from capray.errors import TrialsFailed, error_text
from capray.ray_actors.cluster.forking.launcher import die_with_parent
from capray.ray_actors.engines.process_pool import ProcessPool
from capray.record.record import Record
from capray.scenario.scenario import Scenario
from capray.simulation.reseed import reseed_trial
from capray.simulation.trial import Trial

START = -1  # A time before the first event.

Count = Callable[[Record], int]


@dataclass(frozen=True)
class ForkRunner:
    """A runner of forks of one trial. Each fork runs to `until` and is evaluated by `count`."""

    scenario: Scenario
    seed: int
    until: int
    count: Count

    def run_forks(
        self, pool: ProcessPool, at: int, fork_seeds: Iterable[int], scheduled: bool = False
    ) -> list[int]:
        """Fork the trial at the time `at` once for each seed in `fork_seeds`.

        The result lists each fork's number of bad outcomes, such as lost writes. If `scheduled` is
        true, later faults still occur. Raises TrialsFailed if the policy raises an exception.
        """
        seeds = list(fork_seeds)
        shares = batched(seeds, ceil(len(seeds) / pool.size) or 1, strict=False)
        results = pool.run(self._run_share, [(at, share, scheduled) for share in shares])
        return [count for _, counts in sorted(results) for count in counts]

    def _run_share(self, at: int, fork_seeds: tuple[int, ...], scheduled: bool) -> list[int]:
        counts = []
        trial = None
        for fork_seed in fork_seeds:
            if trial is None:
                trial = Trial(self.scenario, self.seed)
                trial.now = START
                trial.advance(at)
            if sys.platform != "win32" and psutil.Process().num_threads() == 1:
                count = self._continue_in_child(trial, fork_seed, scheduled)
            else:
                count = self._continue(trial, fork_seed, scheduled)
                trial = None
            if isinstance(count, str):
                raise TrialsFailed(f"a fork of the trial with a new seed failed:\n{count}")
            counts.append(count)
        return counts

    def _continue_in_child(self, trial: Trial, fork_seed: int, scheduled: bool) -> int | str:
        """Call `_continue` in a copy of this process, so that `trial` stays unchanged."""
        if sys.platform == "win32":
            raise NotImplementedError("Windows cannot fork")
        read_end, write_end = os.pipe()
        with open(read_end, "rb") as reader, open(write_end, "wb") as writer:
            if not (process := os.fork()):
                try:
                    die_with_parent()
                    gc.disable()  # Garbage collection would touch, and so copy, all memory pages.
                    writer.write(
                        msgspec.msgpack.encode(self._continue(trial, fork_seed, scheduled))
                    )
                    writer.flush()
                finally:
                    os._exit(0)  # Skip the exit handlers and buffers of the parent.
            writer.close()
            answer = reader.read()
        os.waitpid(process, 0)
        count: int | str = msgspec.msgpack.decode(answer) if answer else "its process was killed"
        return count

    def _continue(self, trial: Trial, fork_seed: int, scheduled: bool) -> int | str:
        """Continue `trial` with a new seed, and return its count or the text of an error."""
        try:
            reseed_trial(trial, fork_seed)
            if not scheduled:
                trial.network.cancel_pending_faults()
            trial.advance(self.until)
            return int(self.count(trial.build_record(self.until)))
        except Exception as error:  # noqa: BLE001  # (the parent reports a policy's error)
            return error_text(error)
