"""Which consistency one trial reached, level by level, and what many trials together allow to say.

Decides: the levels, their order, and when a promise counts as kept, broken or open.
May not know: pages, how trials are run.

- The order is that of Viotti and Vukolic, "Consistency in non-transactional distributed storage
  systems", ACM Computing Surveys 2016: linearizable > sequential > causal memory (causal) > PRAM, and
  causal > causal consistency (CC).
- `regular` stands beside it: no read returns what was overwritten before it began. It is Lamport's ("On
  interprocess communication", 1986) for many writers, in the weak form of Shao, Welch, Pierce and Lee
  (SIAM J. Comput. 2011, MWReg-weak).
- The session guarantees (Terry 1994) are those of docs/measures.md. There one write overwrites another
  by real time, which is stricter than the papers' store order. So they do not follow from the levels
  between linearizable and them.
- `eventual`: after the quiet period every node's last read of a key answers the same (Vogels,
  "Eventually consistent", CACM 2009); of a counter or a set, all acknowledged updates and nothing that
  was never asked (Shapiro et al., SSS 2011).
- Counters and sets are judged as such (capray.checkers.weak.commuting): of them nothing is overwritten.

A read that answers siblings, a list where a register has one value, breaks `linearizable`, `sequential`
and `regular`. Elsewhere it counts so:

- For the causal levels and PRAM as reads of each, there and back, by the same process. By CC concurrent
  values may be read side by side, and a causally overwritten one may not; causal memory and PRAM, where a
  process sees one order of the writes, refuse both.
- For the sessions as a read of that sibling that was asked for last: they ask whether something was
  missing.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import product
from typing import Any, NamedTuple

import msgspec

from capray.checkers.linearizability.check import check_linearizable
from capray.checkers.linearizability.counters import is_update
from capray.checkers.specs.builtin import model_named
from capray.checkers.value_equality import canonical
from capray.checkers.verdict import Evidence, Verdict, end_of
from capray.checkers.weak.causal import check_causal_levels, check_pram
from capray.checkers.weak.sequential import check_sequential, version_order
from capray.checkers.weak.sessions import sessions_verdicts
from capray.measures.consistency.commuting import check_commuting_trial, infer_set_or_counter
from capray.measures.consistency.staleness import stale_reads
from capray.measures.inputs.version_intervals import build_key_versions
from capray.measures.measure import measure
from capray.record.record import Operation, Record
from capray.scenario.scenario import Scenario
from capray.studies.framework.answers import Answer, group_by
from capray.studies.ladder.claims import FAULTS, RUNGS, Claim, FaultColumn, LadderConfig
from capray.sweep.stats import mean_of, round_significant, wilson_interval

Row = dict[str, Any]
# configurations a level and trial; past it the level is `unknown` there, and so shown
BUDGET = 20_000
SESSIONS = ("read-your-writes", "monotonic-reads", "monotonic-writes", "writes-follow-reads")
CHAIN = ("linearizable", "sequential", "causal")  # each implies the next, and the last both BESIDE
BESIDE = ("causal-consistency", "PRAM")
LEVELS = (*CHAIN, "causal-convergence", *BESIDE, *SESSIONS, "regular", "eventual")
IMPLIES = {"linearizable": LEVELS[:-1], "sequential": ("causal", *BESIDE), "causal": BESIDE}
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


def check_trial_levels(record: Record) -> dict[str, Verdict]:
    """The verdict on every level."""
    history, register = record.history, model_named("register")
    if has_merge_versions(record):
        return {
            **check_commuting_trial(record, BUDGET),
            "eventual": check_eventual(history, infer_set_or_counter(history)),
        }
    plain = split_sibling_reads(history)
    judged = dict(check_causal_levels(plain))
    judged.update({v.consistency: v for v in sessions_verdicts(keep_newest_siblings(history))})
    if siblings := [i for i, op in enumerate(history) if is_siblings(op)]:
        for name in ("linearizable", "sequential", "regular"):
            judged[name] = _siblings(name, history, siblings)
    else:
        order = version_order(history, store_write_order(record))
        judged["linearizable"] = check_linearizable(history, register, None, BUDGET)
        judged["sequential"] = check_sequential(history, register, None, BUDGET, order)
        judged["regular"] = check_no_stale_reads(history)
    judged["PRAM"], judged["eventual"] = (
        check_pram(plain, None, judged["causal"]),
        check_eventual(history),
    )
    for strong, weaker in IMPLIES.items():
        for name in weaker:
            if judged[strong].status == "valid" and judged[name].status == "unknown":
                judged[name] = Verdict(
                    status="valid", consistency=name, note=f"implied by {strong}"
                )
    return judged


def has_merge_versions(record: Record) -> bool:
    """Whether the updates are of a counter or a set."""
    return any(version.kind == "merge" for version in record.versions or ())


def is_siblings(op: Operation) -> bool:
    """Whether a read answered several values."""
    return op.f == "read" and op.type == "ok" and isinstance(op.result, (list, tuple))


def split_sibling_reads(history: Sequence[Operation]) -> list[Operation]:
    """The history with each read of siblings as reads of each, there and back, so that every one of
    them is read after every other."""
    out: list[Operation] = []
    for op in history:
        answers = (*op.result, *op.result[-2::-1]) if is_siblings(op) else (op.result,)
        out += [msgspec.structs.replace(op, result=answer) for answer in answers]
    return out


def keep_newest_siblings(history: Sequence[Operation]) -> list[Operation]:
    """The history with each read of siblings as a read of the one whose write was invoked last."""
    asked = {(op.key, op.value): op.invoke for op in history if op.f == "write"}

    def newest(op: Operation) -> Operation:
        ranked = [(asked.get((op.key, value), -1), value) for value in op.result]
        return msgspec.structs.replace(op, result=max(ranked, default=(0, None))[1])

    return [newest(op) if is_siblings(op) else op for op in history]


def _broken(history: Sequence[Operation], problem: str, positions: list[int]) -> Evidence:
    """Reads that broke a level, the first of them shown."""
    first = history[positions[0]]
    return Evidence(
        problem=problem,
        key=first.key,
        operations=positions[:20],
        offending=positions[:1],
        start_us=first.invoke,
        end_us=first.complete,
    )


def _siblings(name: str, history: Sequence[Operation], positions: list[int]) -> Verdict:
    first = history[positions[0]]
    problem = f"{len(positions)} reads answered several values, the first {first.result!r} to process {first.process}: a register has one"
    evidence = _broken(history, problem, positions)
    return Verdict(status="invalid", consistency=name, ops=len(history), evidence=evidence)


def check_no_stale_reads(history: Sequence[Operation]) -> Verdict:
    """No read is stale."""
    stale = stale_reads(history, None)
    verdict = Verdict(
        status="unknown" if stale is None else "invalid" if stale else "valid",
        consistency="regular",
        algorithm="real-time order",
        ops=len(history),
    )
    if stale:
        op = history[stale[0].position]
        problem = f"{len(stale)} stale reads, the first: process {op.process} read {op.result!r}, overwritten {stale[0].age_us} us before it asked"
        verdict.evidence = _broken(history, problem, [one.position for one in stale])
    return verdict


def check_eventual(history: Sequence[Operation], kind: str = "register") -> Verdict:
    """The last reads of each key agree, at every node that answered; unknown where fewer than two
    did."""
    last: dict[str | None, list[int]] = {}
    for i, op in enumerate(history):
        if op.final and op.f == "read" and op.type == "ok":
            last.setdefault(op.key, []).append(i)
    enough = last and all(len(reads) > 1 for reads in last.values())
    verdict = Verdict(
        status="valid" if enough else "unknown",
        consistency="eventual",
        algorithm="last reads",
        ops=len(history),
        keys=len(last),
    )
    for key, reads in last.items():
        if problem := _disagree([history[i] for i in reads], kind) or _lacks(
            history, key, history[reads[0]].result, kind
        ):
            verdict.status = "invalid"
            verdict.evidence = Evidence(
                problem=f"last reads: {problem}"[:400],
                key=key,
                operations=reads,
                offending=reads,
                start_us=min(history[i].invoke for i in reads),
                end_us=max(end_of(history[i]) for i in reads),
            )
            break
    return verdict


def _disagree(reads: Sequence[Operation], kind: str) -> str:
    """What the last reads of a key answered, where that is not the same; of a set in any order."""
    answers = [sorted(op.result) if kind == "set" and op.result else op.result for op in reads]
    if len(set(map(canonical, answers))) == 1:
        return ""
    return "; ".join(f"node {op.node} answered {op.result!r}" for op in reads)


def _lacks(history: Sequence[Operation], key: str | None, answer: Any, kind: str) -> str:
    """What a counter's or a set's last answer lacks of what was acknowledged, or has of what was
    never asked; a register's may be any."""
    if kind == "register":
        return ""
    own = [op for op in history if op.key == key]
    # may be gone, each element being added once
    taken = {canonical(op.value) for op in own if op.f == "remove" and op.type != "fail"}
    updates = [op for op in own if is_update(op) and op.f != "remove"]
    sure = [op.value for op in updates if op.type == "ok" and canonical(op.value) not in taken]
    perhaps = [op.value for op in updates if op.type == "info" or canonical(op.value) in taken]
    if kind == "set":
        there = {canonical(value) for value in answer or ()}
        missing = [value for value in sure if canonical(value) not in there]
        extra = there - {canonical(value) for value in (*sure, *perhaps)}
        said = f"without {missing[:3]} of {len(sure)} acknowledged, with {len(extra)} that nobody added"
        return said if missing or extra else ""
    low = sum(sure) + sum(value for value in perhaps if value < 0)
    high = sum(sure) + sum(value for value in perhaps if value > 0)
    if low <= (answer or 0) <= high:
        return ""
    return (
        f"{answer!r}, where what was acknowledged, with what may have been, gives {low} to {high}"
    )


def store_write_order(record: Record) -> dict[tuple[str | None, Any], Any]:
    """What the store itself ordered each write by: a witness to be verified, not believed."""
    places: dict[tuple[str | None, Any], Any] = {}
    for version in record.versions or ():
        if version.kind != "discard":
            places.setdefault((version.key, version.value), version.order)
    return places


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
            said = "left open: a checker's budget was spent, or too few last reads were answered"
        elif not self.within:
            broken = "invalid" in (self.held.get(level), self.held.get(beside))
            said = "BROKEN" if broken else "acknowledged writes LOST"
        elif level == NONE:
            weaker = "not linearizable" if self.sharp else "not seen to be less than linearizable"
            said = f"nothing promised; {weaker}"
        elif level == CHAIN[0]:
            said = "as promised"
        elif self.sharp:
            said = "as promised, and no more"
        else:
            said = "as promised; nothing weaker than linearizable was seen"
        return said + (f"; acknowledged writes lost in {self.loses}" if self.loses else "")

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
