"""Measure the trials of the ladder study, and combine them into the cells of its table.

A trial's row names the strongest consistency level that the trial reached
(`capray.guarantees.trial_levels`). A cell says whether the trials of one configuration under one
fault kept the documented promise, violated it, or left it open.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import product
from typing import Any, NamedTuple

from capray.checkers.verdict import Evidence
from capray.guarantees.documented import RUNGS, Claim, FaultColumn, LadderConfig
from capray.guarantees.trial_levels import (
    BESIDE,
    CHAIN,
    LEVELS,
    SESSIONS,
    check_trial_levels,
    store_write_order,
)
from capray.measures.inputs.replica_version_intervals import build_key_versions
from capray.measures.measure import measure
from capray.record.record import Record
from capray.scenario.scenario import Scenario
from capray.studies.framework.measured_vs_published import Answer, group_by
from capray.studies.ladder.faults_and_explanations import FAULTS
from capray.sweep.stats import mean_of, round_significant, wilson_interval

Row = dict[str, Any]
KEPT = (  # of capray's measures
    *("availability", "availability_worst_node", "availability_during"),
    *("stale_share", "staleness_max_us", "versions_behind_max"),
    *("lost_writes", "lost_writes_provable", "conflicts", "divergence_final", "convergence_us"),
    *("latency_p50_us", "latency_p99_us", "operations", "messages"),
    *("fault_touched_nothing", "linearizable"),
)
NONE = "none"


def row_of(scenario: Scenario, record: Record) -> Row:
    """A trial's row: `level` the strongest that was shown to hold, `rank` its place (linearizable
    0), one `holds_<level>` a level (valid, invalid, unknown), `why_<level>` in words where it is
    invalid, and the measures KEPT."""
    measures = measure(record)
    verdicts = check_trial_levels(record)
    row: Row = {"record": record.digest(), **{name: measures.get(name) for name in KEPT}}
    row["reordered_writes"] = count_reordered_writes(record)
    row["level"] = strongest_level({name: verdict.status for name, verdict in verdicts.items()})
    row["rank"] = rank(row["level"])
    for name in LEVELS:
        status, evidence = verdicts[name].status, verdicts[name].evidence
        row[f"holds_{name}"] = status
        row[f"why_{name}"] = describe_evidence(evidence) if status == "invalid" else None
    return row


def count_reordered_writes(record: Record) -> int | None:
    """Acknowledged writes that the store ordered before one which had completed before they were
    asked for: acknowledged, and overwritten by the past. Null where some replica held siblings, or
    updates commute: their store orders writes in part only, or not at all."""
    keys = build_key_versions(record)
    if keys is None or any(found.siblings or found.merges for found in keys.values()):
        return None
    ordered = store_write_order(record)
    writes = [
        op
        for op in record.history
        if op.f == "write" and op.type == "ok" and (op.key, op.value) in ordered
    ]
    done = sorted(writes, key=lambda op: op.complete or 0)
    newest: dict[str | None, Any] = {}
    count = at = 0
    for op in sorted(writes, key=lambda op: op.invoke):
        while at < len(done) and (done[at].complete or 0) < op.invoke:
            key, order = done[at].key, ordered[done[at].key, done[at].value]
            newest[key] = max(newest.get(key, order), order)
            at += 1
        count += newest.get(op.key, ()) > ordered[op.key, op.value]
    return count


def describe_evidence(evidence: Evidence | None) -> str | None:
    """Evidence as one sentence with its window."""
    if evidence is None:
        return None
    end = "..." if evidence.end_us is None else evidence.end_us
    window = "" if evidence.start_us is None else f" [{evidence.start_us}, {end}]"
    key = "" if evidence.key is None else f"key {evidence.key}: "
    return (key + evidence.problem)[:400] + window


# ---- one or many trials together -----------------------------------------------------------------
def strongest_level(statuses: Mapping[str, str]) -> str:
    """The strongest level that is valid, `at least` before it where a stronger one is unknown;
    below the chain all that hold."""

    def also(*names: str) -> list[str]:
        return [name for name in names if statuses[name] == "valid"]

    unsure = ""
    for name in CHAIN[:2]:
        if statuses[name] == "valid":
            return unsure + ", ".join([name, *(also("regular") if name != CHAIN[0] else ())])
        if statuses[name] == "unknown":
            unsure = "at least "
    unsure = unsure or ("at least " if statuses["causal"] == "unknown" else "")
    held = also(*CHAIN[2:]) or also(*BESIDE) or also(*SESSIONS)
    return unsure + (", ".join(held + also("regular", "eventual")) or NONE)


RANKS = (*CHAIN, BESIDE, (*SESSIONS, "regular"), "eventual", NONE)


def rank(level: str) -> int:
    """A level's place in RANKS: linearizable 0, sequential 1, causal 2, causal consistency or PRAM
    3, some of the session guarantees or regular 4, eventual 5, none 6."""
    first = level.removeprefix("at least ").split(", ")[0]
    return next(
        place
        for place, names in enumerate(RANKS)
        if first == names or first in names and not isinstance(names, str)
    )


def worst_status_by_level(rows: Sequence[Row]) -> dict[str, str]:
    """What held in every trial: for each level `invalid` where one trial broke it, else `unknown`
    where one left it open, else `valid`."""
    worst = ("invalid", "unknown", "valid").index
    # unknown: a row of before the level was asked
    return {
        name: min((row.get(f"holds_{name}", "unknown") for row in rows), key=worst)
        for name in LEVELS
    }


ABOVE: dict[str, tuple[str, ...]] = {
    "linearizable": (),
    "sequential": ("linearizable",),
    "causal": CHAIN[:2],
    "causal-consistency": CHAIN,
    "PRAM": CHAIN,
    "regular": ("linearizable",),
    "eventual": LEVELS[:-1],
}


class LadderCell(NamedTuple):
    """One policy under one fault, against what is promised. One trial that breaks the promised level, or
    loses an acknowledged write that the promise keeps, breaks the promise: that is a proof. A promise is
    kept `in n trials`, which is none. `held`: each level's status over all trials; `loses`, `reorders`:
    how many trials lost acknowledged writes, or had some overwritten by the past; `within`: whether
    the promise was kept (None: left open)."""

    rung: LadderConfig
    fault: FaultColumn
    rows: list[Row]
    claim: Claim
    held: dict[str, str]
    level: str
    loses: int
    reorders: int
    within: bool | None

    @property
    def sharp(self) -> bool:
        """Whether some trial showed that no more than the promise holds."""
        above = CHAIN[:1] if self.claim.level == NONE else ABOVE.get(self.claim.level, CHAIN)
        return any(self.held[name] == "invalid" for name in above)

    @property
    def verdict(self) -> str:
        """The comparison in words."""
        level, beside = self.claim.level, self.claim.beside or NONE
        if self.within is None:
            said = (
                "undecided, because a checker exhausted its budget or too few final reads succeeded"
            )
        elif not self.within:
            broken = "invalid" in (self.held.get(level), self.held.get(beside))
            said = "VIOLATED" if broken else "acknowledged writes LOST"
        elif level == NONE:
            weaker = (
                "not linearizable" if self.sharp else "no violation of linearizability observed"
            )
            said = f"no guarantee; {weaker}"
        elif level == CHAIN[0]:
            said = "as documented"
        elif self.sharp:
            said = "as documented, and no stronger"
        else:
            said = "as documented; no violation of linearizability observed"
        return said + (
            f"; acknowledged writes lost in {self.loses} of {len(self.rows)} trials"
            if self.loses
            else ""
        )

    @property
    def answered(self) -> float | None:
        """The share of what was asked in the fault (where it has no end of its own: at all) that
        was answered, over all trials."""
        shares = [
            next(
                (
                    row[one]
                    for one in ("availability_during", "availability")
                    if row.get(one) is not None
                ),
                None,
            )
            for row in self.rows
        ]
        known = [share for share in shares if share is not None]
        return mean_of(known) if known else None

    def broken(self, level: str) -> int:
        """How many trials broke a level."""
        return sum(row.get(f"holds_{level}") == "invalid" for row in self.rows)

    def example(self, level: str) -> Row | None:
        """The trial of the lowest seed that broke a level."""
        return next((row for row in self.rows if row.get(f"holds_{level}") == "invalid"), None)

    def answer(self) -> Answer:
        """The cell as an answer. `broken` has, for each broken level, a counterexample, in how many
        trials, and Wilson's 95 % interval of their share; `unbroken_below` bounds that share of the
        levels that held."""
        by_rank = sorted(self.rows, key=lambda row: row["rank"])
        examples = {
            level: {
                "seed": row["seed"],
                "why": row[f"why_{level}"],
                "trials": self.broken(level),
                "share": wilson_interval(self.broken(level), len(self.rows)),
            }
            for level in LEVELS
            if (row := self.example(level)) is not None
        }
        return Answer(
            measure="level",
            published=self.claim.words,
            simulated=self.level,
            low=by_rank[-1]["level"],
            high=by_rank[0]["level"],
            within=self.within,
            place=f"{self.rung.name}, {self.fault.name}",
            about={
                "label": self.rung.name,
                "fault": self.fault.name,
                "policy": self.rung.policy,
                "settings": self.rung.settings,
                "trials": len(self.rows),
                "unbroken_below": violation_rate_bound(len(self.rows)),
                "held": self.held,
                "answered": None if self.answered is None else round_significant(self.answered),
                "trials_losing_writes": self.loses,
                "trials_reordering_writes": self.reorders,
                "may_lose_writes": self.claim.loses,
                "source": self.claim.source,
                "broken": examples,
            },
        )

    def as_json(self) -> dict[str, Any]:
        """The answer as experiments print it."""
        return self.answer().as_json()


def violation_rate_bound(trials: int) -> float:
    """With so many trials and none that broke a level: below which share of trials it is broken,
    with 95 % confidence (Clopper and Pearson 1934; the rule of three, exactly)."""
    return round_significant(1 - 0.05 ** (1 / trials))


def build_ladder_cells(rows: Sequence[Row]) -> list[LadderCell]:
    """The cells of a ladder's rows, in the order of the claims' tables; rows of other labels are
    left out."""
    by_seed = sorted(rows, key=lambda row: row["seed"])
    by_label = group_by(by_seed, lambda row: str(row["label"]))
    return [
        cell_of(rung, fault, by_label[label])
        for rung, fault in product(RUNGS, FAULTS)
        if (label := rung.under(fault)) in by_label
    ]


def cell_of(rung: LadderConfig, fault: FaultColumn, rows: list[Row]) -> LadderCell:
    """One cell."""
    claim, held = rung.claim(fault), worst_status_by_level(rows)
    loses = sum(bool(row["lost_writes"] or row["lost_writes_provable"]) for row in rows)
    reorders = sum(bool(row["reordered_writes"]) for row in rows)
    statuses = {held[name] for name in (claim.level, claim.beside) if name not in (None, NONE)}
    broken = "invalid" in statuses or (loses > 0 and not claim.loses)
    within = False if broken else None if "unknown" in statuses else True
    return LadderCell(
        rung, fault, rows, claim, held, strongest_level(held), loses, reorders, within
    )
