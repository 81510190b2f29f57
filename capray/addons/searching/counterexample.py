"""The minimization and the files of a counterexample that `capray search` found.

The failing schedule is shrunk, and its random workload is replaced with a few explicit requests if
possible. The result is saved as a story that `capray run` replays, or as a plain scenario if story
steps cannot reproduce the violation. A sequence diagram of the violation is saved too, unless the
policy raised an exception.
"""

import re
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import product
from pathlib import Path

import msgspec

from capray.addons.guarantees.trial_levels import LEVELS
from capray.addons.searching.claims import (
    CLAIMS,
    INVARIANTS,
    OWN,
    check_consistency_level,
    checkable_history,
    claim_named,
    is_importable_name,
    needs_quiescence,
)
from capray.addons.searching.evaluate import REST_US, RUNS, ClaimChecker, run, run_and_check_claim
from capray.addons.searching.finished_trial import FinishedTrial, Undecided
from capray.addons.searching.generate import EVENT, Schedule, parse_scenario_quietly
from capray.addons.searching.invariant_monitor import InvariantMonitor
from capray.addons.searching.shrink import shrink
from capray.addons.searching.story_conversion import (
    drop_request_chunks,
    humanize_durations,
    make_requests_explicit,
    name_nodes_by_letter,
    story_of,
    unscripted_fields,
)
from capray.common import stored_names
from capray.common.atomic_write import clear_links, replace_generated_file, write_file
from capray.common.plain_data import Raw
from capray.errors import InputError, quote, show_us
from capray.explaining.trial.unreported_writes import describe_unreported_writes
from capray.explaining.violation.one_sentence import name_nodes
from capray.measures.inputs.final_reads import SETTLED_US
from capray.measures.story_expectations import ExpectationResult
from capray.policies import POLICIES
from capray.replica import SECOND
from capray.replica.user_modules import MAIN
from capray.scenario.stories.story import LETTERS, Story, read_story, story_toml
from capray.simulation.trial import Trial
from capray.sweep.running.trial_replay import format_toml
from capray.user_files.user_sources import (
    MAIN_FILE,
    extract_definitions_from_main_script,
)

# The numbers of requests to keep from a race, and the seeds to try for each.
FEW, SEEDS_TRIED = (6, 12), 60
KEYS_TRIED = 3  # The number of single keys to try if the violation names no key.


class Counterexample(msgspec.Struct, frozen=True, kw_only=True):
    """A schedule of faults and requests under which a policy violates a property.

    Attributes:
        policy: The policy's name.
        claim: The name of the violated property.
        complaint: A description of the violation.
        number: The position in the search of the schedule that first showed the violation.
        scenario: The minimized scenario, as a dict.
        seed: The seed with which the scenario shows the violation.
        story: The path of the saved story, or "" if it was not saved.
        figure: The path of the diagram of the violation, or "".
        small: False if the search ran out of time before the minimization finished.
        notes: Warnings that the violation may have a harmless cause.
    """

    policy: str
    claim: str
    complaint: str
    number: int
    scenario: Raw
    seed: int
    story: str = ""
    figure: str = ""
    small: bool = True
    notes: tuple[str, ...] = ()

    def __str__(self) -> str:
        raw = self.scenario
        sizes = {"fault": len(raw["faults"]), "node": raw["nodes"]}
        if raw.get("requests"):
            sizes["request"] = len(raw["requests"])
        parts = [f"1 {noun}" if count == 1 else f"{count} {noun}s" for noun, count in sizes.items()]
        if raw.get("until_settled"):
            parts.append("load until the cluster has settled")
        elif "request" not in sizes:
            parts.append(f"{show_us(raw['duration_us'])} of load")
        violation = f"{self.policy}: {name_nodes_by_letter(self.complaint)}"
        size = f"Counterexample: {', '.join(parts)}, seed {self.seed}"
        return "\n  ".join((violation, size, *self.notes))


def make_counterexample(
    schedule: Schedule, claim: str, complaint: str, number: int
) -> Counterexample:
    """Wrap a failing schedule in a counterexample that is not yet minimized."""
    raw, seed = schedule
    policy = raw["policy"]
    return Counterexample(
        policy=policy,
        claim=claim,
        complaint=complaint,
        number=number,
        scenario=raw,
        seed=seed,
        small=False,
    )


def minimize_counterexample(
    judge: ClaimChecker,
    schedule: Schedule,
    claim: str,
    original_complaint: str,
    number: int,
    in_time: Callable[[], bool] = lambda: True,
) -> Counterexample:
    """Shrink a failing schedule for as long as `in_time` returns true.

    `original_complaint` describes the original violation, and is used if the shrunk schedule gives no
    description.
    """
    predicate = ShrinkPredicate(
        judge,
        claim,
        needs_quiescence(claim, parse_scenario_quietly(schedule.raw).keeps_logs),
        in_time,
    )
    small = shrink(
        predicate.settled(schedule),
        predicate.breaks,
        (drop_request_chunks, _replace_triggers_with_times),
    )
    if claim != RUNS and not small.raw.get("until_settled") and predicate.in_time():
        small = _few_requests(small, predicate, predicate.complaint(small))
    complaint = predicate.complaint(small) or original_complaint
    find = make_counterexample(small, claim, complaint, number)
    return msgspec.structs.replace(find, small=not predicate.late, notes=_notes_on_losses(find))


def _notes_on_losses(find: Counterexample) -> tuple[str, ...]:
    """Return the warning on lost writes that no replica of a counterexample has reported."""
    if find.claim == RUNS or find.policy in POLICIES:
        return ()
    scenario = parse_scenario_quietly(find.scenario)
    ended = run(scenario, find.seed)
    return tuple(describe_unreported_writes(scenario.policy_class, ended.record, ended.seen))


class ShrinkPredicate:
    """The test of whether a smaller schedule still violates a claim.

    If the claim needs quiescence (`at_the_end`), the violation must show after a short quiet period
    and must persist after a long one.
    """

    def __init__(
        self, judge: ClaimChecker, claim: str, at_the_end: bool, in_time: Callable[[], bool]
    ) -> None:
        self.judge, self.claim, self.at_the_end, self.in_time = judge, claim, at_the_end, in_time
        self.late = False  # Whether a schedule was skipped because time ran out.

    def complaint(self, schedule: Schedule) -> str:
        """Return a schedule's violation, or "" if it has none or the claim does not apply to it."""
        try:
            scenario = parse_scenario_quietly(schedule.raw)
        except InputError:  # Shrinking produced an invalid scenario.
            return ""
        owed = self.claim == RUNS or self.claim in self.judge.owed(scenario)
        return self.judge.complaint(scenario, schedule.seed, self.claim) if owed else ""

    def breaks(self, schedule: Schedule) -> bool:
        self.late = self.late or not self.in_time()
        if self.late or not self.complaint(schedule):
            return False
        if not self.at_the_end:
            return True
        return _rest_us(schedule.raw) >= SETTLED_US and bool(self.complaint(_rested(schedule)))

    def settled(self, schedule: Schedule) -> Schedule:
        """Shorten the final quiet period of a schedule if the violation still shows."""
        sooner = schedule._replace(raw={**schedule.raw, "quiet_us": SETTLED_US})
        return sooner if self.at_the_end and self.breaks(sooner) else schedule


def _last_activity_us(raw: Raw) -> int:
    """Return the time of a scenario's last fault ending or explicit request other than a read."""
    writes = [event for event in raw.get("requests", ()) if event["f"] not in ("read", "poll")]
    return max(
        (event["at_us"] + event.get("for_us", 0) for event in (*raw["faults"], *writes)), default=0
    )


def _rest_us(raw: Raw) -> int:
    """Return the length of the period without faults or writes at the end of a scenario."""
    has_load = raw["workload"].get("rate", 1)
    return int(raw["quiet_us"] + (0 if has_load else raw["duration_us"] - _last_activity_us(raw)))


def _rested(schedule: Schedule) -> Schedule:
    """Extend the quiet period before a schedule's final reads to `REST_US`.

    Every built-in policy is quiescent after that time.
    """
    raw = schedule.raw
    more_us = max(0, REST_US - _rest_us(raw))
    if raw["workload"].get("rate", 1):
        return schedule._replace(raw={**raw, "quiet_us": raw["quiet_us"] + more_us})
    last = _last_activity_us(raw) + SETTLED_US
    requests = [
        {**request, "at_us": request["at_us"] + more_us} if request["at_us"] >= last else request
        for request in raw["requests"]
    ]
    longer = {"requests": requests, "duration_us": raw["duration_us"] + more_us}
    return schedule._replace(raw={**raw, **longer})


def _replace_triggers_with_times(schedule: Schedule) -> Iterator[Schedule]:
    """Yield schedules in which an event-triggered fault has a fixed time, as story steps need."""
    faults = schedule.raw["faults"]
    waiting = [at for at, fault in enumerate(faults) if "on" in fault]
    try:
        struck = (
            run(parse_scenario_quietly(schedule.raw), schedule.seed).record.faults
            if waiting
            else []
        )
    except Exception, SystemExit:  # noqa: BLE001  # (the policy's error is the violation)
        return
    timed = {fault["at_us"] for fault in faults if "on" not in fault}
    for at in waiting:
        plain = {name: value for name, value in faults[at].items() if name not in EVENT}
        for window in struck:
            if window.at not in timed and window.kind == plain.get("kind", "partition"):
                fixed = [*faults[:at], {**plain, "at_us": window.at}, *faults[at + 1 :]]
                yield schedule._replace(raw={**schedule.raw, "faults": fixed})


def _few_requests(schedule: Schedule, predicate: ShrinkPredicate, violation: str) -> Schedule:
    """Replace the random workload with a few explicit requests, if the violation remains."""
    if not schedule.raw["workload"].get("rate", 1):
        return schedule
    history = run(parse_scenario_quietly(schedule.raw), schedule.seed).record.history
    keys = list(dict.fromkeys(op.key for op in history))
    named = [key for key in keys if key in re.findall(r"\w+", violation)]
    for key in (*(named or keys[:KEYS_TRIED]), None):
        explicit = make_requests_explicit(schedule, history, key)
        if explicit is not None and predicate.breaks(explicit):
            small = shrink(explicit, predicate.breaks, (drop_request_chunks,))
            others = _reseeded_tails(small, predicate.claim)
            if again := next(filter(predicate.breaks, others), None):
                small = shrink(again, predicate.breaks, (drop_request_chunks,))
            return _with_last_read(small, predicate)
    return schedule


def _reseeded_tails(schedule: Schedule, claim: str) -> Iterator[Schedule]:
    """Yield schedules with only the last requests before the violation, under other seeds.

    In a race condition no single request can be removed, because each request changes the random
    latencies of all later messages.
    """
    requests = schedule.raw["requests"]
    if len(requests) <= FEW[-1]:
        return
    at_us = _last_activity_us({**schedule.raw, "faults": []})
    if claim in LEVELS:
        at_us = _decisive(claim, run(parse_scenario_quietly(schedule.raw), schedule.seed))
    before = [request for request in requests if request["at_us"] <= at_us]
    last = [request for request in requests if request["at_us"] >= at_us + SETTLED_US]
    for count, seed in product(FEW, range(SEEDS_TRIED)):
        yield Schedule({**schedule.raw, "requests": [*before[-count:], *last]}, seed)


def _with_last_read(schedule: Schedule, predicate: ShrinkPredicate) -> Schedule:
    """Append a final read to a schedule, so that its story shows the value on each replica.

    The schedule is unchanged if the claim needs no quiescence, if there already is a late request,
    or if the violation names no key or would disappear.
    """
    raw = schedule.raw
    last_us = _last_activity_us(raw) + SETTLED_US
    if not predicate.at_the_end or any(request["at_us"] >= last_us for request in raw["requests"]):
        return schedule
    words = re.findall(r"\w+", predicate.complaint(schedule))
    key = next((request["key"] for request in raw["requests"] if request["key"] in words), None)
    logs = any(request["f"] == "append" for request in raw["requests"])
    at_us = -(-max(last_us, raw["duration_us"] + raw["quiet_us"] - SECOND) // SECOND) * SECOND
    ask = {"at_us": at_us, "node": 0, "key": key, "f": "poll" if logs else "read"}
    more = {"requests": [*raw["requests"], {**ask, "value": 0 if logs else None}], "quiet_us": 0}
    shown = schedule._replace(raw={**raw, **more, "duration_us": at_us + SECOND})
    return shown if key is not None and predicate.complaint(shown) else schedule


# ---- files ---------------------------------------------------------------------------------------
def write_counterexample(find: Counterexample, folder: Path, drawn: bool = True) -> Counterexample:
    """Save a counterexample as a story, and as a diagram if `drawn`, replacing earlier files.

    No diagram is written if the violation is an exception in the policy or if the trial has no
    requests or messages. Returns the counterexample with the paths filled in. Raises InputError if the story
    cannot be written.
    """
    title = name_nodes_by_letter(find.complaint.splitlines()[0])
    # The story needs no claim if the policy raises an error, and it cannot name a lambda.
    is_anonymous = find.claim in OWN and not is_importable_name(find.claim)
    claim = "" if find.claim == RUNS or is_anonymous else find.claim
    text = ""
    try:
        story = story_of(Schedule(find.scenario, find.seed), title, (), claim)
        text = (
            story_toml(story)
            if run_and_check_claim(story.scenario(), find.seed, find.claim)
            else ""
        )
    except InputError:
        pass  # Story steps cannot express this schedule, so it is saved as a plain scenario.
    name = f"{find.number}-{_as_file_name(find.claim)}"
    file, figure = folder / f"{name}.toml", folder / f"{name}.html"
    try:
        folder.mkdir(parents=True, exist_ok=True)
        replace_generated_file(file, text or _scenario_toml(find, title, claim))
    except OSError as error:
        raise InputError(f"out: {quote(str(file))} cannot be written ({error.strerror})") from None
    drawn = drawn and find.claim != RUNS and _draw(find, title, figure)
    return msgspec.structs.replace(find, story=str(file), figure=str(figure) if drawn else "")


def save_definitions_from_script(names: Iterable[str], folder: Path) -> None:
    """Save the script's policy and claims among `names` in `folder`, where its stories find them."""
    own = [name.partition(":")[2] for name in names if name.startswith(f"{MAIN}:")]
    if text := extract_definitions_from_main_script(own).get(MAIN_FILE):
        replace_generated_file(folder / MAIN_FILE, text)


def judge_story_claim(story: Story, seed: int) -> ExpectationResult:
    """Run a story, and check the claim that it names. Raises InputError for an unknown claim."""
    claim, invariant = claim_named(story.claim, story.scenario().policy_class)
    violation = claim(
        run(story.scenario(), seed, {} if invariant is None else {story.claim: invariant})
    )
    if isinstance(violation, Undecided):
        found = f"{'kept' if violation.is_vacuous else 'unknown'}, because {violation.reason}"
        holds = violation.is_vacuous
    else:
        found, holds = violation or "kept", not violation
    found = name_nodes(found, story.node_names())
    return ExpectationResult(expect=story.claim, holds=holds, found=found)


def recheck_counterexamples(folder: Path) -> Iterator[tuple[Path, str]]:
    """Rerun the counterexamples saved in a directory, and yield each file with its status.

    The status says whether the counterexample still fails, passes, is undecided or raises an error.
    Files that are not valid stories or that have an unknown claim are skipped.
    """
    claims = {_as_file_name(claim): claim for claim in (*CLAIMS, *INVARIANTS, RUNS)}
    claims |= stored_names.CLAIMS
    for file in sorted(folder.glob("*-*.toml")):
        try:
            story = read_story(file)
            scenario = story.scenario()
            seed = story.seed or 0
            claim = story.claim or claims.get(file.stem.partition("-")[2], "")
            if claim != RUNS:
                claim_named(claim, scenario.policy_class)
        except InputError:  # The file no longer fits the policy, or is not a counterexample.
            continue
        if claim != RUNS and (raised := run_and_check_claim(scenario, seed, RUNS)):
            yield file, f"now raises an error: {raised}"
            continue
        violation = run_and_check_claim(scenario, seed, claim)
        if isinstance(violation, Undecided) and not violation.is_vacuous:
            yield file, f"is now undecided, because {violation.reason}."
        else:
            yield file, "still fails." if violation else "now passes."


def _as_file_name(claim: str) -> str:
    """Convert a claim to characters that are safe in any shell and file system."""
    for sign, word in (("<", "below"), (">", "above"), (":", ".")):
        claim = claim.replace(sign, word)
    return re.sub(r"[^\w.=]+", "-", claim)


def _scenario_toml(find: Counterexample, title: str, claim: str) -> str:
    """Format a counterexample as a TOML scenario without story steps."""
    own = {"story": title, "seed": find.seed, **({"claim": claim} if claim else {})}
    return format_toml(
        {**own, **unscripted_fields(find.scenario), **humanize_durations(find.scenario)}
    )


def _decisive(claim: str, ended: FinishedTrial) -> int:
    """Return when an invariant was violated, when the last offending operation began, or else when
    the last fault began.
    """
    last = max((fault.at for fault in ended.record.faults), default=0)
    scenario = ended.trial.scenario
    if (invariant := claim_named(claim, scenario.policy_class)[1]) is not None:
        monitor = InvariantMonitor(Trial(scenario, ended.trial.seed), {claim: invariant})
        monitor.run_to_end()
        return monitor.noticed_us.get(claim, last)
    if claim in LEVELS and claim in CLAIMS:
        evidence = check_consistency_level(ended, claim).evidence
        if evidence is not None and evidence.offending:
            return max(checkable_history(ended)[at].invoke for at in evidence.offending)
    return last


def _draw(find: Counterexample, title: str, file: Path) -> bool:
    """Write a sequence diagram of the violation. Returns False if there is nothing to draw."""
    from capray.addons.searching.diagram import excerpt_violation
    from capray.plotting.single_trial.sequence_diagram import draw_sequence_diagram
    from capray.plotting.single_trial.violation import render_figure_page

    scenario = parse_scenario_quietly(find.scenario)
    ended = run(msgspec.structs.replace(scenario, trace_us=(0, scenario.end_us)), find.seed)
    names = [*LETTERS[: scenario.nodes], *Story(setup=find.scenario).people()]
    is_invariant = claim_named(find.claim, scenario.policy_class)[1] is not None
    at_us = _decisive(find.claim, ended) if is_invariant else None
    excerpt = excerpt_violation(ended, find.claim, title[0].upper() + title[1:], names, at_us)
    if not (excerpt.requests or excerpt.messages):
        return False
    page = render_figure_page(excerpt.title, partial(draw_sequence_diagram, excerpt))
    write_file("figure", clear_links(file.parent, file.name), page)
    return True
