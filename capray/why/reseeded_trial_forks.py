"""Runs that leave a trial at one of its moments, and go on with other luck.

Decides: how such a run is made: a copy of this process, which costs some milliseconds and copies all
that a policy may hold.
May not know: which moments are of interest.

Up to that moment all is as it was, to the byte. From then on every stream of random numbers is
another one (simulation/reseed.py), and no fault begins that had not begun: so the line also shows
what each fault did. Runs of the whole schedule under other seeds keep theirs.
"""

from __future__ import annotations

import gc
import os
import signal
from collections import deque
from collections.abc import Callable, Iterable

import msgspec

from capray.errors import TrialsFailed, error_text
from capray.record.record import Record
from capray.scenario.scenario import Scenario
from capray.simulation.reseed import reseed_trial
from capray.simulation.trial import Trial

START = -1  # the moment before everything

Count = Callable[[Record], int]


class Branches:
    """The runs that leave one trial; each is followed to `until`, and judged there by `count`."""

    def __init__(self, scenario: Scenario, seed: int, until: int, count: Count) -> None:
        self.scenario = scenario
        self.seed = seed
        self.until = until
        self.count = count
        self.trial = Trial(scenario, seed)
        self.trial.now = START
        self.under_way: deque[tuple[int, int]] = deque()  # process, the pipe of its answer
        self.most = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else 1

    def leave(self, moment: int, lucks: Iterable[int], scheduled: bool = False) -> list[int]:
        """What `count` gives for a run with each of these lucks that leaves at a moment. `scheduled`:
        faults begin as they would. Raises TrialsFailed where the policy raised in one."""
        if moment < self.trial.now:
            self.trial = Trial(self.scenario, self.seed)
        self.trial.advance(moment)
        counts = []
        try:
            for luck in lucks:
                if len(self.under_way) == self.most:
                    counts.append(self._ended())
                self._begin(luck, scheduled)
            while self.under_way:
                counts.append(self._ended())
        finally:
            for process, pipe in self.under_way:  # only where one failed, or the user ends it all
                os.kill(process, signal.SIGKILL)
                os.waitpid(process, 0)
                os.close(pipe)
            self.under_way.clear()
        return counts

    def _begin(self, luck: int, scheduled: bool) -> None:
        ours, theirs = os.pipe()
        process = os.fork()
        if process:
            os.close(theirs)
            self.under_way.append((process, ours))
            return
        try:
            gc.disable()  # to look for garbage would copy all memory
            answer = msgspec.msgpack.encode(self._go_on(luck, scheduled))
            while answer:
                answer = answer[os.write(theirs, answer) :]
        finally:
            os._exit(0)  # nothing else of this process may end twice

    def _go_on(self, luck: int, scheduled: bool) -> int | str:
        """In the copy: the count, or the text of an error."""
        trial = self.trial
        try:
            reseed_trial(trial, luck)
            if not scheduled:
                trial.network.call_off()
            trial.advance(self.until)
            return self.count(trial.record(self.until))
        except Exception as error:  # noqa: BLE001  a policy's own: told to who asked
            return error_text(error)

    def _ended(self) -> int:
        """Wait for the run that began first."""
        process, pipe = self.under_way[0]
        with open(pipe, "rb", closefd=False) as answer:
            said = answer.read()
        os.close(pipe)
        os.waitpid(process, 0)
        self.under_way.popleft()
        count = msgspec.msgpack.decode(said) if said else "it was killed"
        if isinstance(count, str):
            raise TrialsFailed(f"a run that went on with other luck failed:\n{count}")
        return int(count)
