"""A search from beginning to end: `capray.search`, and the test that stands in somebody's CI.

Decides: when a search ends, and what it says on its way.
May not know: how trials are judged.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

from capray.engines.engine import Engine, EngineConfig
from capray.errors import InputError, TrialFailure, duration_us, invalid_value
from capray.policies import load
from capray.replica.replica import Replica
from capray.replica.user_modules import name_functions
from capray.searching.claims import OWN
from capray.searching.counterexample import (
    Counterexample,
    make_counterexample,
    minimize_counterexample,
    write_counterexample,
)
from capray.searching.default_claims import Promises
from capray.searching.evaluate import RUNS, ClaimChecker, Outcome
from capray.searching.generate import (
    FAULTS,
    Raw,
    Schedule,
    build_search_space,
    parse_scenario_quietly,
)
from capray.searching.guided_search import BATCH, Search
from capray.searching.story_conversion import humanize_durations
from capray.sweep.replay_command import format_toml

MEASURED_BY = 2 * BATCH  # a measure that so many trials have not is none
ABOUT = {  # a load -> how the claims begin that need it
    "locks": ("one-holder", "fenced", "lock_"),
    "transactions": ("keeps-the-money", "isolated", "money_", "transfers_", "paid_", "anomalies"),
}
ONCE_IN = 6  # schedules has such a load, where it is among what a store promises
Claimed = str | Callable[[Any], object]  # a claim's name, or a function of the user's own
Tell = Callable[[int, Search], None]  # told after each trial how many there were, and what is known


def search(
    policy: str | type[Replica],
    claims: Claimed | Sequence[Claimed] = (),
    budget: str = "1min",
    *,
    schedules: int = 0,
    faults: Sequence[str] = (),
    also: Claimed | Sequence[Claimed] = (),
    against: str | type[Replica] = "",
    seed: int = 0,
    where: EngineConfig | str = "local",
    out: str | Path | None = None,
    tell: Tell | None = None,
    found: Callable[[Counterexample], None] | None = None,
    **scenario: Any,
) -> list[Counterexample]:
    """Look for schedules that break what a policy claims; of each claim the first, made small.

    claims: names (docs/searching.md), what a story expects, or functions of your own; none: what the
        policy promises. `also`: more of them, beside these.
    budget: how long to look, and to make finds small; `schedules`: how many to try at most, in place of a time.
    faults: some of cut, crash, power, pause, slow, clock, link; none: all under which the policy
        promises something.
    against: a policy that is to keep the claim on the same schedule, such as your last version.
    out: where each find is written at once; and again when it is small; `found` is called with it then.
    scenario: fields that are not to be drawn: `nodes=5`, `settings={...}`.

    >>> search("abd", ["linearizable"], schedules=3)
    []
    """
    named = _as_list(claims)
    every_name = name_functions("claim", [*named, *_as_list(also)], OWN)
    names, extra = every_name[: len(named)], every_name[len(named) :]
    judge, state = _begun(
        policy, (names, extra), _as_list(faults), _policy_name(against), seed, scenario
    )
    if schedules < 0:
        raise invalid_value(
            "schedules", schedules, "a whole number, or 0: as many as there is time for"
        )
    ends = None if schedules else time.monotonic() + duration_us(budget, "for") / 1_000_000
    finds: list[Counterexample] = []
    folder, tell = None if out is None else Path(out), tell or (lambda *_: None)
    with Engine(where if isinstance(where, EngineConfig) else EngineConfig(engine=where)) as engine:
        for number, schedule, outcome in _trials(state, judge, engine, schedules, ends):
            state.note(outcome)
            if number == MEASURED_BY:
                _refuse_unmeasured(state)
            if outcome.broken and outcome.broken not in {find.claim for find in finds}:
                state.found = outcome.broken
                tell(number, state)
                finds.append(_find(judge, schedule, outcome, number, folder, ends))
                if found is not None:
                    found(finds[-1])
                state.found = ""
            tell(number, state)
            if names and {find.claim for find in finds}.issuperset((*names, *judge.also)):
                break
    if not finds:
        _refuse_unmeasured(state)
    return finds


def _as_list(items: Any) -> list[Any]:
    """Treat a single name or function as a list with one item."""
    return [items] if isinstance(items, str) or callable(items) else list(items)


def _policy_name(policy: str | type[Replica]) -> str:
    return policy if isinstance(policy, str) else f"{policy.__module__}:{policy.__qualname__}"


def _find(
    judge: ClaimChecker,
    schedule: Schedule,
    outcome: Outcome,
    number: int,
    folder: Path | None,
    ends: float | None,
) -> Counterexample:
    """A find, written as it is, then made small until the search `ends`, and written again."""
    rested = schedule._replace(raw={**schedule.raw, "quiet_us": outcome.quiet_us})
    what = rested, outcome.broken, outcome.complaint, number
    if folder is not None:
        write_counterexample(make_counterexample(*what), folder, drawn=False)
    find = minimize_counterexample(judge, *what, lambda: ends is None or time.monotonic() < ends)
    return find if folder is None else write_counterexample(find, folder)


def _refuse_unmeasured(state: Search) -> None:
    """Raise InputError for a claim whose measure no trial had."""
    for claim, said in state.unmeasured.items():
        if claim not in state.judged:
            raise InputError(said)


def _begun(
    policy: str | type[Replica],
    claims: tuple[list[str], list[str]],
    faults: Sequence[str],
    against: str,
    seed: int,
    scenario: Raw,
) -> tuple[ClaimChecker, Search]:
    """What a search judges by, and what it draws from.  Raises InputError."""
    name = _policy_name(policy)
    base = {"settings": {}, **scenario, "policy": name}
    for field in {"duration", "quiet"}.intersection(base):
        base[f"{field}_us"] = duration_us(base.pop(field), field)
    parse_scenario_quietly(base)
    if against:
        parse_scenario_quietly({**base, "policy": against})
    if strange := [kind for kind in faults if kind not in FAULTS]:
        raise invalid_value("fault", strange[0], "one of " + ", ".join(FAULTS))
    if "members" in faults and not {"add", "remove"} <= {*load(name).member_changes}:
        raise invalid_value(
            "fault", "members", f"others: who is a member of {name} does not change"
        )
    promises = Promises(load(name), base["settings"])
    named, also = claims
    for_good = promises.for_good if not named else "answers-with-a-majority" in named
    given = parse_scenario_quietly(base)
    has_locks, transacts = "acquire" in given.answers, promises.transacts
    loads = {
        "locks": _once_in("locks", has_locks, promises.has_locks, claims),
        "transacts": _once_in("transactions", transacts, transacts, claims),
    }
    plan = build_search_space(load(name), base, faults or promises.kinds, for_good, **loads)
    return ClaimChecker(promises, named, against, also), Search(plan, seed)


def _once_in(load: str, able: bool, promised: bool, claims: tuple[list[str], list[str]]) -> int:
    """One of how many schedules has a load of ABOUT: all where no other claim is named; 0: none.
    Raises InputError for a claim about it, where the store is not `able` to have it."""
    named, also = claims
    about = [one for one in (*named, *also) if one.startswith(ABOUT[load])]
    if about and not able:
        raise invalid_value(
            "claim", about[0], f"one that is not about {load}: this policy has none"
        )
    if about:
        return 1 if named and about == [*named, *also] else 2
    return ONCE_IN if promised and not named else 0


class ClaimViolation(AssertionError):
    """A policy does not keep what it claims.  `find` says how."""

    def __init__(self, find: Counterexample) -> None:
        shown = f"The smallest schedule that shows it, for `capray run FILE --seed {find.seed}`:"
        super().__init__(f"{find}\n{shown}\n\n{format_toml(humanize_durations(find.scenario))}")
        self.find = find

    def __reduce__(self) -> tuple[Any, ...]:
        """Support pickling, because process pools pass errors between processes that way."""
        return type(self), (self.find,)


def withstands(
    policy: str | type[Replica],
    claims: Claimed | Sequence[Claimed] = (),
    *,
    schedules: int = 100,
    **more: Any,
) -> None:
    """Raise ClaimViolation, an AssertionError, where one of so many schedules breaks a claim, with
    the smallest that does. `more`: as for `search`. A seed tries the same schedules each time."""

    def fail(find: Counterexample) -> None:
        raise ClaimViolation(find)

    search(policy, claims, schedules=schedules, found=fail, **more)


def _trials(
    state: Search, judge: ClaimChecker, engine: Engine, most: int, ends: float | None
) -> Iterator[tuple[int, Schedule, Outcome]]:
    """Every schedule with what came of it, in the order of their numbers."""
    while True:
        batch = state.batch()
        jobs = [(at, parse_scenario_quietly(one.raw), one.seed) for at, one in enumerate(batch)]
        waiting: dict[int, Outcome] = {}
        outcomes: list[Outcome] = []
        for at, outcome, _ in engine.run(jobs, judge):
            if isinstance(outcome, TrialFailure):
                outcome = Outcome(broken=RUNS, complaint=outcome.reason)
            waiting[at] = outcome
            while len(outcomes) in waiting:
                outcomes.append(waiting.pop(len(outcomes)))
                number = state.tried + len(outcomes)
                yield number, batch[len(outcomes) - 1], outcomes[-1]
                if (most and number >= most) or (ends is not None and time.monotonic() >= ends):
                    return
        state.take(batch, outcomes)
        # not before, or what else a batch finds would hang on where it was tried
        judge.done.update(outcome.broken for outcome in outcomes)
