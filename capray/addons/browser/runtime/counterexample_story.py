"""Find a failure of a user's policy, and present it as a story with a plain explanation.

`search_counterexample` searches random fault schedules, and `first_complaint` runs a given story as
a check. The browser's editor and the grading of exercises use both.
"""

import tomllib
from collections.abc import Sequence
from typing import Any, NamedTuple

from capray.addons.browser.runtime.user_policy import UserCodeError, parse_user_code_error
from capray.addons.searching.api import ClaimViolation, withstands
from capray.addons.searching.claims import claim_named, violation_detail
from capray.addons.searching.counterexample import Counterexample
from capray.addons.searching.evaluate import RUNS, run, run_and_check_claim
from capray.addons.searching.finished_trial import FinishedTrial
from capray.addons.searching.generate import Schedule, parse_scenario_quietly
from capray.addons.searching.story_conversion import name_nodes_by_letter, story_of
from capray.common.theme import format_duration
from capray.errors import InputError
from capray.measures.consistency.staleness import stale_reads
from capray.measures.story_expectations import format_stored_value, judge_answer
from capray.record.record import Operation
from capray.scenario.stories.steps import ASKS, Step, format_step_action
from capray.scenario.stories.story import Story, story_from_dict, story_toml

OF_STALE_READS = ("linearizable", "regular", "no-lost-writes", "no-stale-final-reads")
WORDS = {
    "linearizable": "People are not told one truth (not linearizable): no single copy answers so",
    "sequential": "People see the writes in different orders",
    "regular": "Somebody reads what nobody should have read",
    "no-lost-writes": "A write that was answered, or that somebody has read, is lost",
    "no-stale-final-reads": "All is well again, and a machine still answers what is out of date",
    "converges": "All is well again, and the copies never agree",
    "eventual": "All is well again, and the machines still answer differently",
    "responsive": "Nothing is broken, and a machine gives no answer",
    "responsive-with-majority": "Most machines are there, and one of them gives no answer",
}


class CounterexampleStory(NamedTuple):
    """A counterexample as a story in TOML without a `policy` field, and a sentence on what
    fails.
    """

    story: str
    complaint: str


def search_counterexample(
    policy: str, claims: Sequence[str], nodes: int, **how: Any
) -> CounterexampleStory | None:
    """Search for a schedule under which `policy` violates a claim, and return it as a minimized
    story, or None.

    `how` takes the options of `capray.search`. Raise UserCodeError if the policy's code raises an
    exception.
    """
    try:
        withstands(policy, claims, nodes=nodes, **{"schedules": 0, **how})
    except ClaimViolation as broken:
        return _counterexample_as_story(broken.find, nodes)
    return None


def _counterexample_as_story(counterexample: Counterexample, nodes: int) -> CounterexampleStory:
    # The policy raised an exception, so list the steps in the error instead of playing them.
    if counterexample.claim == RUNS:
        error = parse_user_code_error(counterexample.complaint)
        steps = story_of(Schedule(counterexample.scenario, counterexample.seed), "", []).steps
        led = "".join(f"\nafter: {format_step_action(step)}" for step in steps)
        raise UserCodeError(f"{error}{led}", error.line)
    story = story_of(
        Schedule(_at_requested_size(counterexample, nodes), counterexample.seed), "", []
    )
    description = _describe_violation(
        counterexample.claim, counterexample.complaint, run(story.scenario(), story.seed), story
    )
    setup = {name: value for name, value in story.setup.items() if name != "policy"}
    exported = Story(setup=setup, steps=story.steps, story=description, seed=story.seed)
    return CounterexampleStory(story_toml(exported), description)


def _at_requested_size(counterexample: Counterexample, nodes: int) -> dict[str, Any]:
    """Return the counterexample's scenario with the requested number of nodes if it still fails at
    that size, and otherwise unchanged. Minimization may have removed nodes.
    """
    larger = {**counterexample.scenario, "nodes": nodes}
    try:
        return (
            larger
            if run_and_check_claim(
                parse_scenario_quietly(larger), counterexample.seed, counterexample.claim
            )
            else counterexample.scenario
        )
    except InputError:  # A network partition that lists every node does not fit a larger cluster.
        return counterexample.scenario


def first_complaint(
    policy: str,
    check: str,
    claims: Sequence[str],
    seed: int | None = None,
    technical: bool = False,
) -> str:
    """Run the story `check` (TOML) with `policy`, and describe its first failure, or return "".

    A failure is a violated claim, or a response that a step does not expect. `seed` replaces the
    story's seed. The description has plain words for students unless `technical` is set.
    """
    story = story_from_dict({**tomllib.loads(check), "policy": policy})
    ended = run(story.scenario(), story.seed if seed is None else seed)
    for claim in (*claims, *story.expect):
        if complaint := claim_named(claim)[0](ended):
            if technical:
                detail = violation_detail(claim, complaint)
                violated = f'The property "{claim}" is violated'
                return f"{violated}: {name_nodes_by_letter(detail)}" if detail else violated
            return _describe_violation(claim, complaint, ended, story)
    for step in story.steps:
        if step.do in ASKS and step.expect:
            operation = operation_of_step(step, story, ended.record.history)
            judged = judge_answer(step.expect, operation, ended.record.timeouts)
            if judged.holds:
                continue
            words = format_step_action(step)
            if technical:
                request = f'The request "{words}" at {format_duration(step.at_us)}'
                return f"{request} should return {step.expect}, but its result is: {judged.found}"
            return f"The answer to “{words}” should be {step.expect}; it is: {judged.found}"
    return ""


def operation_of_step(step: Step, story: Story, history: Sequence[Operation]) -> Operation:
    """Return the operation in `history` that the request `step` of `story` started."""
    names = story.node_names()
    same_time = [op for op in history if (op.invoke, op.key) == (step.at_us, step.key)]
    same_node = [op for op in same_time if op.node is not None and names[op.node] == step.on]
    return next((op for op in same_node if op.f == step.do), same_time[0])


def _describe_violation(claim: str, complaint: str, ended: FinishedTrial, story: Story) -> str:
    history, names = ended.record.history, story.node_names()
    stale = stale_reads(history) if claim in OF_STALE_READS else None
    if not stale:
        detail = name_nodes_by_letter(violation_detail(claim, complaint))
        return WORDS.get(claim) or f"It does not keep “{claim}”" + (f": {detail}" if detail else "")
    stale_read, age_us = history[stale[0].position], stale[0].age_us
    done = ("write", stale_read.key, "ok", stale_read.invoke - age_us)
    newer = [
        f"{format_stored_value(op.value)} is written at {names[op.node or 0]}"
        for op in history
        if (op.f, op.key, op.type, op.complete) == done
    ]
    reads = f"{names[stale_read.node or 0]} answers “{format_stored_value(stale_read.result)}”"
    return f"{(newer or ['Something is written'])[0]}, but {format_duration(age_us)} later {reads}"
