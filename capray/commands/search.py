"""The output of `capray search`: a progress line, each counterexample and a final summary.

`capray.addons.searching` generates, checks and minimizes the schedules.
"""

import json
import shlex
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import msgspec

from capray.addons.searching.api import search
from capray.addons.searching.claims import claim_named
from capray.addons.searching.counterexample import Counterexample, recheck_counterexamples
from capray.addons.searching.evaluate import RUNS, run
from capray.addons.searching.generate import parse_scenario_quietly
from capray.addons.searching.guided_search import Search
from capray.addons.searching.setting_notes import ignore_unused_setting_notes
from capray.addons.searching.story_conversion import search_base_from_story
from capray.commands.terminal.wrap_and_progress import show_progress_line
from capray.errors import TrialsFailed
from capray.policies import load
from capray.ray_actors.engines.engine import EngineConfig
from capray.scenario.scenario import Scenario
from capray.scenario.stories.story import story_from_dict

STRONGEST = ("linearizable", "no-lost-writes")  # Users tend to assume these properties.
EVERY_S = 0.2  # The seconds between updates of the progress line.


class SearchProgress:
    """A search callback that remembers the latest state and shows progress in a terminal."""

    def __init__(self, policy: str) -> None:
        self.policy = policy
        self.shown = 0.0
        self.tried = 0
        self.state: Search | None = None

    def __call__(self, tried: int, state: Search) -> None:
        self.tried, self.state = tried, state
        now = time.monotonic()
        if state.found:
            show_progress_line(
                f"{self.policy}: tried {tried} schedules, minimizing a violation of " + state.found
            )
        elif now - self.shown > EVERY_S:
            self.shown = now
            states = f"reached {len(state.seen)} distinct states"
            show_progress_line(f"{self.policy}: tried {tried} schedules, {states}")


def search_and_print(
    raw: dict[str, Any],
    claims: Sequence[str],
    budget: str,
    where: EngineConfig,
    out: Path | None,
    as_json: bool,
    **options: Any,
) -> None:
    """Search for violations in variations of a scenario, and print each one when it is found.

    Unless the output is JSON, earlier counterexamples in the output directory are rechecked first.
    Raises TrialsFailed if the search finds a violation.
    """
    policy = raw.get("policy", Scenario().policy)
    with ignore_unused_setting_notes():
        story = story_from_dict(raw)
        fixed_fields = search_base_from_story(story)
    options |= {name: value for name, value in fixed_fields.items() if name != "policy"}
    claims = claims or ([story.claim] if story.claim else [])
    out = out or Path("results") / f"search-{policy.replace(':', '.')}"
    line = SearchProgress(policy)

    def print_counterexample(find: Counterexample) -> None:
        print(json.dumps(msgspec.to_builtins(find)) if as_json else _describe(find), flush=True)

    for name in claims:  # Reject an unknown claim before any trial runs.
        claim_named(name, load(policy))
    for file, status in () if as_json else recheck_counterexamples(out):
        print(f"The earlier counterexample {file} {status}", flush=True)
    finds = search(
        policy,
        claims,
        budget,
        where=where,
        out=out,
        tell=line,
        found=print_counterexample,
        **options,
    )
    tried = "1 schedule" if line.tried == 1 else f"{line.tried} schedules"
    if finds:
        broken = "1 property was" if len(finds) == 1 else f"{len(finds)} properties were"
        raise TrialsFailed(f"{broken} violated. The search tried {tried}.")
    if not as_json:
        print(f"{policy}: no violation was found in {tried}.")
        if not claims and line.state is not None and line.state.judged:
            print(_describe_checked_claims(line.state.judged, line.tried))
        for claim in (*claims, *options.get("also", ())):
            if line.state is not None and (decided := line.state.judged[claim]) < line.tried:
                print(f"Only {decided} of the {tried} had the evidence to check {claim}.")
        if line.state is not None and line.state.cut_mode:
            print(_describe_partitions(line.state.cut_mode))


def _describe_partitions(cut_mode: str) -> str:
    """Say what the search's partitions did to messages, and how to choose the opposite."""
    fates = {
        "tcp": "only delayed messages, as TCP does by retransmitting them",
        "hold": "only delayed messages until the heal",
    }
    verb, other = ("drop", "drop") if cut_mode in fates else ("delay", "hold")
    return (
        f"The partitions {fates.get(cut_mode, 'dropped messages')}. To {verb} the messages "
        f'instead, pass a scenario file with cut_mode = "{other}".'
    )


def _describe(find: Counterexample) -> str:
    """Describe a counterexample, and list the commands and the figure that show it."""
    lines = [str(find)]
    if not find.small:
        lines.append("Time ran out before the counterexample was minimized. Try a longer --for.")
    commands = ("run", "play", "why") if _has_explainable_failure(find) else ("run", "play")
    lines += [f"capray {command} {shlex.quote(find.story)}" for command in commands]
    if find.figure:
        lines.append(f"{find.figure} shows the requests and messages of the violation.")
    return "\n  ".join(lines)


def _has_explainable_failure(find: Counterexample) -> bool:
    """Return whether a counterexample has a kind of failure that `capray why` can explain."""
    from capray.addons.why.bad_outcomes import count_bad_outcomes

    return find.claim != RUNS and bool(
        count_bad_outcomes(run(parse_scenario_quietly(find.scenario), find.seed).record)
    )


def _describe_checked_claims(judged: Mapping[str, int], tried: int) -> str:
    """List the guarantees that a search checked, and name a strong property that it did not."""
    usual = [claim for claim, trials in judged.items() if 2 * trials >= tried] or list(judged)
    text = f"The search checked these guarantees of the policy: {', '.join(usual)}."
    text += " The manual's page searching.md defines these names."
    if unchecked := next((claim for claim in STRONGEST if claim not in usual), ""):
        text += f" The policy does not guarantee {unchecked} under most of these faults."
        text += f" To search for a counterexample, add --claim {unchecked}"
    return text
