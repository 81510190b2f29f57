"""The public functions `capray.search` and `withstands`, and the main loop of a search.

The loop runs batches of schedules on an engine and handles their outcomes in order, so that a seed
gives the same counterexamples on every engine. The first violation of each claim is minimized
before the search continues, and it is saved if the caller names an output directory.
"""

import re
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from capray.addons.searching.claims import OWN, claim_named
from capray.addons.searching.counterexample import (
    Counterexample,
    make_counterexample,
    minimize_counterexample,
    save_definitions_from_script,
    write_counterexample,
)
from capray.addons.searching.default_claims import Promises
from capray.addons.searching.evaluate import RUNS, ClaimChecker, Outcome
from capray.addons.searching.generate import (
    Schedule,
    build_search_space,
    harmless_settings,
    parse_fault_kinds,
    parse_scenario_quietly,
    require_modelled_faults,
)
from capray.addons.searching.guided_search import BATCH, Search
from capray.addons.searching.invariant_monitor import invariants_of
from capray.addons.searching.recovery_claim import RECOVERS
from capray.addons.searching.recovery_schedules import RECOVERY_PERIOD, modelled_kinds
from capray.addons.searching.setting_notes import note_unused_settings
from capray.addons.searching.story_conversion import humanize_durations
from capray.common.plain_data import Raw
from capray.errors import InputError, TrialFailure, duration_us, invalid_value, spell_options_as
from capray.policies import load, name_of_policy
from capray.ray_actors.engines.engine import Engine, EngineConfig
from capray.replica.replica import Replica
from capray.replica.user_modules import MAIN, name_functions
from capray.sweep.running.trial_replay import format_toml

MEASURED_BY = 2 * BATCH  # A claim is rejected if none of this many trials has its metric.
ABOUT = {  # For each special workload, the prefixes of the claims that need it.
    "locks": ("mutual-exclusion", "fenced", "lock_"),
    "transactions": (
        "balance-conserved",
        "isolated",
        "money_",
        "transfers_",
        "duplicate_transfers",
        "anomalies",
    ),
}
# By default, one in this many schedules has a special workload that the policy supports.
ONCE_IN = 6
Claimed = str | Callable[[Any], object]  # A claim's name, or a custom function.
# Receives the number of finished trials and the search's state.
Tell = Callable[[int, Search], None]


@spell_options_as({"--engine": "where", "--for": "budget"})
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
    """Search random schedules of faults and requests for violations of a policy's guarantees.

    Args:
        policy: The policy's name or class.
        claims: The properties to check. Each property is a name such as `"linearizable"`, a
            condition on a metric as scripted scenarios (stories) write it, such as
            `"write_outage < 3s"`, or a custom function. The default is the policy's own guarantees
            and invariants.
        budget: The wall-clock time for searching and minimizing.
        schedules: The maximum number of fault schedules to try. A number above 0 replaces the time
            limit in the argument `budget`.
        faults: The kinds of fault to inject, such as `partition`, `crash-host`, `stop` or
            `members`. The default is every kind that the policy models. With that default, an
            operator's procedures, such as a rolling restart, are injected only to check the
            property `recovers`.
        also: Further properties to check, in addition to those that the argument `claims` selects.
            By default, a violation is ignored if it follows a fault that voids the policy's
            guarantees, such as a wiped disk. If you pass `claims` or `faults`, it is reported.
        against: A baseline policy, such as your previous version. A violation counts only if the
            baseline passes the same schedule.
        seed: The seed of the search. The same seed tries the same schedules.
        where: The engine's name or configuration.
        out: A directory for the counterexamples. Each counterexample is saved when it is found, and
            again after it has been minimized. If a script defines the policy or a property, the
            directory also gets those definitions, so that `capray run` can replay the files.
        tell: A progress callback, which receives the number of trials and the search's state.
        found: A callback that receives each minimized counterexample.
        **scenario: Scenario fields that stay fixed, such as `nodes=5` or `settings={...}`.

    Returns:
        The first counterexample for each violated property, minimized.

    Raises:
        InputError: An argument is invalid, or a property to check needs a metric that no trial has.

    >>> search("abd", ["linearizable"], schedules=3)
    []
    """
    named = _as_list(claims)
    every_name = name_functions("claim", [*named, *_as_list(also)], OWN)
    names, extra = every_name[: len(named)], every_name[len(named) :]
    judge, state = _prepare_search(
        policy, (names, extra), _as_list(faults), name_of_policy(against), seed, scenario
    )
    if schedules < 0:
        raise invalid_value(
            "schedules", schedules, "a whole number, or 0 to search until the time is up"
        )
    ends = None if schedules else time.monotonic() + duration_us(budget, "for") / 1_000_000
    finds: dict[str, Counterexample] = {}
    folder, tell = None if out is None else Path(out), tell or (lambda *_: None)
    with Engine(where if isinstance(where, EngineConfig) else EngineConfig(engine=where)) as engine:
        for number, schedule, outcome in _trials(state, judge, engine, schedules, ends):
            state.note(outcome)
            if number == MEASURED_BY:
                _refuse_unmeasured(state)
            if outcome.broken and outcome.broken not in finds:
                state.found = outcome.broken
                tell(number, state)
                find = _minimize_and_save(judge, schedule, outcome, number, folder, ends)
                if folder is not None:
                    save_definitions_from_script([find.policy, *every_name], folder)
                finds[find.claim] = find
                if found is not None:
                    found(finds[find.claim])
                state.found = ""
            tell(number, state)
            if names and set(finds).issuperset((*names, *judge.also)):
                break
    if not finds:
        _refuse_unmeasured(state)
    return list(finds.values())


def _as_list(items: Any) -> list[Any]:
    """Treat a single name or function as a list with one item."""
    return [items] if isinstance(items, str) or callable(items) else list(items)


def _minimize_and_save(
    judge: ClaimChecker,
    schedule: Schedule,
    outcome: Outcome,
    number: int,
    folder: Path | None,
    ends: float | None,
) -> Counterexample:
    """Minimize a counterexample, stopping at the monotonic time `ends` if that is given.

    If there is a `folder`, the counterexample is saved there both before and after minimizing.
    """
    rested = schedule._replace(raw={**schedule.raw, "quiet_us": outcome.quiet_us})
    what = rested, outcome.broken, outcome.complaint, number
    if folder is not None:
        write_counterexample(make_counterexample(*what), folder, drawn=False)
    find = minimize_counterexample(judge, *what, lambda: ends is None or time.monotonic() < ends)
    return find if folder is None else write_counterexample(find, folder)


def _refuse_unmeasured(state: Search) -> None:
    """Raise InputError if a claim refers to a metric that no trial has had."""
    for claim, message in state.unmeasured.items():
        if claim not in state.judged:
            raise InputError(message)


def _prepare_search(
    policy: str | type[Replica],
    claims: tuple[list[str], list[str]],
    faults: Sequence[str],
    against: str,
    seed: int,
    scenario: Raw,
) -> tuple[ClaimChecker, Search]:
    """Validate a search's arguments, and return its claim checker and its initial state."""
    name = name_of_policy(policy)
    base = {"settings": {}, **scenario, "policy": name}
    for field in {"duration", "quiet"}.intersection(base):
        base[f"{field}_us"] = duration_us(base.pop(field), field)
    parse_scenario_quietly(base)
    if against:
        parse_scenario_quietly({**base, "policy": against})
    faults = parse_fault_kinds(faults)
    require_modelled_faults(faults, name)
    promises = Promises(load(name), base["settings"])
    named, also = claims
    invariants_of(load(name))  # Reject a wrong entry before any trial runs.
    for claim in (*named, *also):
        claim_named(claim, load(name))
    for_good = promises.for_good and named in ([], [RECOVERS])
    for_good = for_good or "responsive-with-majority" in named
    base_scenario = parse_scenario_quietly(base)
    has_locks, transacts = "acquire" in base_scenario.answers, promises.transacts
    loads = {
        "locks": _workload_period("locks", has_locks, promises.has_locks, claims),
        "transacts": _workload_period("transactions", transacts, transacts, claims),
    }
    plan = build_search_space(load(name), base, faults or promises.kinds, for_good, **loads)
    recovery_kinds = faults or modelled_kinds(name)
    plan = replace(plan, recovery=_recovery_period(base, claims), recovery_kinds=recovery_kinds)
    note_unused_settings(base_scenario, plan)
    if not (named or also or against):  # Other properties and policies may depend on any setting.
        plan = replace(plan, variants=harmless_settings(load(name)))
    state = Search(plan, seed, None if named else promises.of)
    return ClaimChecker(promises, named, against, also, has_named_faults=bool(faults)), state


def _workload_period(
    load: str, able: bool, promised: bool, claims: tuple[list[str], list[str]]
) -> int:
    """Return N such that one in N schedules has the special workload `load`, or 0 for none.

    N is 1 if the user named only claims about that workload. Raises InputError if a claim needs the
    workload but the policy is not `able` to run it.
    """
    named, also = claims
    relevant = [claim for claim in (*named, *also) if _subject(claim).startswith(ABOUT[load])]
    if relevant and not able:
        raise invalid_value(
            "claim",
            relevant[0],
            f"a property that is not about {load}, because this policy has none",
        )
    if relevant:
        return 1 if named and relevant == [*named, *also] else 2
    return ONCE_IN if able and promised and not named else 0


def _recovery_period(base: Raw, claims: tuple[list[str], list[str]]) -> int:
    """Return N such that one in N schedules tests recovery, or 0 for none."""
    named, also = claims
    if base.get("until_settled") or (named == [RECOVERS] and not also):
        return 1
    if RECOVERS in (*named, *also):
        return 2
    has_fixed_length = base.keys() & {"duration_us", "until_settled"} or base.get("scripted")
    return 0 if named or has_fixed_length else RECOVERY_PERIOD


def _subject(claim: str) -> str:
    """Return a claim's name, or the name of the metric that the claim limits."""
    return re.split("[ <>=!]", claim)[0]


class ClaimViolation(AssertionError):
    """The error that `withstands` raises if a policy violates a property.

    Its message contains the minimized scenario as TOML.

    Attributes:
        find: The minimized `Counterexample`.
    """

    def __init__(self, find: Counterexample) -> None:
        replay = f"capray run FILE --seed {find.seed}"
        if find.policy.startswith(f"{MAIN}:"):  # Another process could not import the policy.
            replay = f"capray.simulate(error.find.scenario, {find.seed})"
        shown = f"The smallest schedule found follows. Replay it with `{replay}`."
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
    """Assert that a search of random fault schedules finds no violation of a policy's guarantees.

    Use this function in a test suite.

    The search is deterministic, so the same seed tries the same schedules each time.

    Args:
        policy: The policy's name or class.
        claims: The properties to check, as for `search`. The default is the policy's guarantees.
        schedules: The number of schedules to try.
        **more: Further arguments for `search`.

    Raises:
        ClaimViolation: A schedule violates a property. `ClaimViolation` is an AssertionError.
        InputError: An argument is invalid.

    >>> withstands("abd", "linearizable", schedules=1)
    """

    def fail(find: Counterexample) -> None:
        raise ClaimViolation(find)

    search(policy, claims, schedules=schedules, found=fail, **more)


def _trials(
    state: Search, judge: ClaimChecker, engine: Engine, most: int, ends: float | None
) -> Iterator[tuple[int, Schedule, Outcome]]:
    """Run batches of schedules, and yield (number, schedule, outcome) tuples in order."""
    while True:
        batch = state.batch()
        jobs = [
            (at, parse_scenario_quietly(schedule.raw), schedule.seed)
            for at, schedule in enumerate(batch)
        ]
        waiting: dict[int, Outcome] = {}
        outcomes: list[Outcome] = []
        for at, outcome, _ in engine.run(jobs, judge):
            if isinstance(outcome, TrialFailure):
                outcome = Outcome(broken=RUNS, complaint=outcome.reason)
            waiting[at] = outcome
            while len(outcomes) in waiting:
                outcomes.append(waiting.pop(len(outcomes)))
                number = state.tried + len(outcomes)
                scenario = jobs[len(outcomes) - 1][1]
                if any(fault.kind == "partition" for fault in scenario.faults):
                    state.cut_mode = scenario.effective_cut_mode
                yield number, batch[len(outcomes) - 1], outcomes[-1]
                if (most and number >= most) or (ends is not None and time.monotonic() >= ends):
                    return
        state.take(batch, outcomes)
        # Claims are retired only between batches, because otherwise the results of a batch would
        # depend on the engine.
        judge.done.update(outcome.broken for outcome in outcomes)
