"""`capray search`: what it says while it looks, and of each find.

Decides: what is printed.
May not know: how schedules are drawn or judged.
"""

from __future__ import annotations

import json
import shlex
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import msgspec

from capray.commands.terminal.wrap_and_progress import show_progress_line
from capray.engines.engine import EngineConfig
from capray.errors import TrialsFailed
from capray.scenario.scenario import Scenario
from capray.scenario.stories.story import story_from_dict
from capray.searching.api import search
from capray.searching.claims import claim_named
from capray.searching.counterexample import Counterexample, recheck_counterexamples
from capray.searching.evaluate import RUNS, run
from capray.searching.generate import parse_scenario_quietly
from capray.searching.guided_search import Search
from capray.searching.story_conversion import search_base_from_story

STRONGEST = ("linearizable", "no-lost-writes")  # what people take for granted
EVERY_S = 0.2  # of the line in a terminal


class SearchProgress:
    """How far it is: one line in a terminal, nothing elsewhere."""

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
                f"{self.policy}: {tried} schedules; makes a find small: {state.found}"
            )
        elif now - self.shown > EVERY_S:
            self.shown = now
            newest = state.leads[-1].states[0] if state.leads else "none"
            states = f"{len(state.seen)} states, the newest: {newest}"
            show_progress_line(f"{self.policy}: {tried} schedules, {states}")


def search_and_print(
    raw: dict[str, Any],
    claims: Sequence[str],
    budget: str,
    where: EngineConfig,
    out: Path | None,
    as_json: bool,
    **asked: Any,
) -> None:
    """Search around a scenario, and print each find when it is there. Raises TrialsFailed where
    there are any."""
    policy = raw.get("policy", Scenario().policy)
    story = story_from_dict(raw)
    asked |= {
        name: value for name, value in search_base_from_story(story).items() if name != "policy"
    }
    claims = claims or [story.claim] * bool(story.claim)
    out = out or Path("results") / f"search-{policy.replace(':', '.')}"
    line = SearchProgress(policy)

    def found(find: Counterexample) -> None:
        if as_json:
            print(json.dumps(msgspec.to_builtins(find)), flush=True)
            return
        commands = ("run", "play", "why") if _ends_badly(find) else ("run", "play")
        files = "\n".join(f"  capray {do} {shlex.quote(find.story)}" for do in commands)
        if find.figure:
            files += f"\n  {find.figure}: who sent what to whom when it was decided"
        late = (
            "" if find.small else "\n  The time was over before it was small: try a longer --for."
        )
        print(f"{find}{late}\n{files}", flush=True)

    for name in claims:  # a slip is told first
        claim_named(name)
    for file, said in () if as_json else recheck_counterexamples(out):
        print(f"found earlier: {file} {said}", flush=True)
    finds = search(policy, claims, budget, where=where, out=out, tell=line, found=found, **asked)
    tried = f"{line.tried} schedules"
    if finds:
        broken = "1 claim is" if len(finds) == 1 else f"{len(finds)} claims are"
        raise TrialsFailed(f"{broken} broken, after {tried}")
    if not as_json:
        print(f"{policy}: nothing found in {tried}")
        if not claims and line.state is not None and line.state.judged:
            print(_what_held(line.state.judged, line.tried))


def _ends_badly(find: Counterexample) -> bool:
    """Whether a find has one of the ends that `capray why` explains."""
    from capray.why.bad_outcomes import count_bad_outcomes

    return find.claim != RUNS and bool(
        count_bad_outcomes(run(parse_scenario_quietly(find.scenario), find.seed).record)
    )


def _what_held(judged: Mapping[str, int], tried: int) -> str:
    """What it means that nothing was found, where a store was held to its own promises."""
    usual = [claim for claim, trials in judged.items() if 2 * trials >= tried] or list(judged)
    said = f"It kept what it promises under such faults: {', '.join(usual)}."
    if more := next((claim for claim in STRONGEST if claim not in usual), ""):
        said += f" It does not promise {more}: to see why, add --claim {more}"
    return said
