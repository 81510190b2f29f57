"""How many mistakes a search finds: every policy of tests/broken/, for so long each.

    PYTHONPATH=tests python tests/addons/searching/targets.py found.jsonl --seconds 60
    PYTHONPATH=tests python tests/addons/searching/targets.py blind.jsonl --seconds 60 --blind

A target is a policy that is broken on purpose, with the settings of its schedule: the schedule
itself, its seeds, links and load are not told. What must hold is what the sound policy promises,
and what the table says that it keeps. A schedule on which the sound policy breaks the same is no
find.

Time is that of one processor in this process, up to the first find; making it small is not counted.
Each target adds a line to the file, and a target that is already there is skipped.
`--blind` draws the same kinds of faults, each at any moment and for any time, and learns nothing.
`--plain` draws schedules as a loop in a test has them: half a minute of the usual load on usual links,
with up to three cuts or crashes.
"""

import argparse
import json
import time
import warnings
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from broken.table import BUGS, Bug, broken_claims

from capray.addons.searching.claims import CLAIMS
from capray.addons.searching.default_claims import Promises
from capray.addons.searching.evaluate import ClaimChecker
from capray.addons.searching.finished_trial import FinishedTrial
from capray.addons.searching.generate import (
    FAULTS,
    MS,
    SECOND,
    Schedule,
    SearchSpace,
    build_search_space,
    generate_schedule,
    parse_scenario_quietly,
    pick_random,
)
from capray.addons.searching.guided_search import Search
from capray.common.plain_data import Raw
from capray.policies import load
from capray.replica.random_streams import Stream

# what a row of the table says, as a claim
AS_CLAIMS = {
    "linearizable == valid": "linearizable",
    "sequential == valid": "sequential",
    "stale_reads == 0": "regular",
    "lost_writes == 0": "no-lost-writes",
    "divergence_final == 0": "converges",
    "stale_reads_final == 0": "no-stale-final-reads",
    "final_reads_alike == true": "eventual",
    "set_wrong_final == 0": "eventual",
}
BLIND_S = 15  # the load of each blind schedule


class SearchTarget(NamedTuple):
    """A bug that a search should find.

    `policy` has the bug and `sound` is the correct policy. `keeps` names the properties that the
    bug violates.
    """

    name: str
    policy: str
    settings: dict[str, Any]
    sound: str
    keeps: tuple[str, ...]


def of_row(bug: Bug) -> SearchTarget:
    """A line of the table."""
    raw = bug.scenario(True)
    claim = AS_CLAIMS.get(bug.keeps, bug.keeps)
    if claim not in CLAIMS:
        CLAIMS[claim] = partial(_complaint, bug.keeps)
    return SearchTarget(bug.mutant, raw["policy"], raw.get("settings", {}), bug.policy, (claim,))


def _complaint(keeps: str, ended: FinishedTrial) -> str:
    """Whether a sentence of the table holds; it does where its measure has no meaning."""
    try:
        return ", ".join(broken_claims(ended.record, [keeps]))
    except AssertionError:
        return ""


class Blind(Search):
    """Draws as the search does, but for when faults strike and for how long; learns nothing."""

    def _next(self, number: int) -> Schedule:
        dice = Stream(self.seed, "blind", number)
        drawn = generate_schedule(dice, self.plan, BLIND_S)
        faults = [_anywhere(dice, self.plan, drawn.raw["nodes"]) for _ in drawn.raw["faults"]]
        return drawn._replace(raw={**drawn.raw, "faults": faults})

    def take(self, schedules: Any, outcomes: Any) -> None:
        self.tried += len(schedules)


class Plain(Blind):
    """Draws cuts and crashes, and nothing else."""

    def _next(self, number: int) -> Schedule:
        dice = Stream(self.seed, "plain", number)
        nodes = pick_random(dice, self.plan.nodes)
        faults = []
        for _ in range(dice.between(1, 3)):
            one, side = dice.below(nodes), dice.between(1, max(1, nodes // 2))
            group = sorted((one + more) % nodes for more in range(side))
            others = [node for node in range(nodes) if node not in group]
            cut = {"shape": "|".join(",".join(map(str, part)) for part in (group, others))}
            what = pick_random(dice, (cut, {"kind": "crash-process", "nodes": [one]}))
            at = {"at_us": dice.between(2, 18) * SECOND, "for_us": dice.between(1, 10) * SECOND}
            faults.append({**what, **at})
        raw = {"duration_us": 30 * SECOND, **self.plan.base, "nodes": nodes, "faults": faults}
        return Schedule(raw, dice.below(1_000))


WAYS = {"": Search, "blind": Blind, "plain": Plain}


def _anywhere(dice: Stream, plan: SearchSpace, nodes: int) -> Raw:
    fault = FAULTS[pick_random(dice, plan.kinds)](dice, plan, nodes)
    at = {"at_us": dice.between(1_500, 11_000) * MS, "for_us": dice.between(100, 4_000) * MS}
    return {**fault, **at}


def look_for(target: SearchTarget, seconds: float, way: str, seed: int = 0) -> Raw:
    """Search for one target, up to its first find."""
    policy, promises = load(target.policy), Promises(load(target.policy), target.settings)
    judge = ClaimChecker(promises, (), target.sound, target.keeps)
    base = {"policy": target.policy, "settings": target.settings}
    for_good = promises.for_good or "responsive-with-majority" in target.keeps
    plan = build_search_space(policy, base, promises.kinds, for_good)
    state, began, tried = WAYS[way](plan, seed), time.process_time(), 0
    while True:
        batch, outcomes = state.batch(), []
        for schedule in batch:
            outcomes.append(judge.whole(parse_scenario_quietly(schedule.raw), schedule.seed))
            tried, used = tried + 1, time.process_time() - began
            row = {"target": target.name, "seconds": round(used, 2), "schedules": tried}
            if outcomes[-1].broken or used > seconds:
                found = outcomes[-1]
                said = {"broken": found.broken, "complaint": found.complaint}
                return {**row, **said, "schedule": schedule.raw if found.broken else None}
        state.take(batch, outcomes)


def main() -> None:
    """Look for every target that the file does not have yet."""
    words = argparse.ArgumentParser(description=__doc__)
    words.add_argument("file", type=Path)
    words.add_argument("--seconds", type=float, default=60)
    for way in ("blind", "plain"):
        words.add_argument(f"--{way}", dest="way", action="store_const", const=way, default="")
    words.add_argument("--every", type=int, default=1, help="only each so-manieth target")
    words.add_argument("--only", default="", help="only targets whose names have this")
    given = words.parse_args()
    warnings.simplefilter("ignore")
    lines = given.file.read_text().splitlines() if given.file.exists() else []
    done = {json.loads(line)["target"] for line in lines}
    registers = [bug for bug in BUGS if not load(bug.policy).keeps_logs(None)]
    targets = [of_row(bug) for bug in registers]
    for target in targets[:: given.every]:
        if target.name in done or given.only not in target.name:
            continue
        row = look_for(target, given.seconds, given.way)
        with given.file.open("a") as file:
            file.write(json.dumps(row) + "\n")
        said = f"{row['broken'] or '-'}: {row['complaint'][:90]}"
        print(f"{row['target']:36} {row['seconds']:6.1f} s {row['schedules']:5} {said}", flush=True)


if __name__ == "__main__":
    main()
