"""Measure the trials of the ladder study, and combine them into the cells of its table.

A trial's row names the strongest consistency level that the trial reached
(`capray.addons.guarantees.trial_levels`). A cell says whether the trials of one configuration under one
fault kept the documented promise, violated it, or left it open.
"""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from capray.addons.guarantees.documented import Claim, FaultColumn, LadderConfig
from capray.addons.guarantees.trial_levels import (
    BESIDE,
    CHAIN,
    LEVELS,
    SESSIONS,
    check_trial_levels,
    store_write_order,
)
from capray.common.plain_data import Row
from capray.common.theme import format_count
from capray.measures.checkers.verdict import AT_LEAST, Evidence
from capray.measures.inputs.replica_version_intervals import build_key_versions
from capray.measures.measure import measure
from capray.measures.reading_types import Doubt
from capray.record.record import Record
from capray.scenario.scenario import Scenario
from capray.sweep.stats import mean_of, round_significant, wilson_interval
from capray.sweep.study_framework.measured_vs_published import PUBLICATION, Answer
from capray.sweep.study_framework.trial_readings import may_hide, read_trial

KEPT = (  # The standard metrics that a ladder row keeps.
    *("availability", "availability_worst_node", "availability_during"),
    *("provably_stale_read_fraction", "staleness_max_us", "versions_behind_max"),
    *("lost_writes", "lost_writes_provable", "conflicts", "divergence_final", "convergence_us"),
    *("latency_p50_us", "latency_p99_us", "operations", "messages"),
    *("fault_touched_nothing", "linearizable"),
)
NONE = "none"
UNDECIDED = "a checker exhausted its budget or too few final reads succeeded"
NO_LEVEL = AT_LEAST + NONE  # The level of a trial that neither shows nor violates any level.


def row_of(scenario: Scenario, record: Record) -> Row:
    """Compute a ladder trial's row, with the metrics in KEPT and the verdict for each level.

    `level` is the strongest level that was shown to hold, and `rank` is its position, with 0 for
    linearizable. `holds_<level>` is valid, invalid or unknown, and `why_<level>` explains an
    invalid verdict.
    """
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
    """Count the acknowledged writes that the database ordered before an already completed write.

    Such a write is overridden by an earlier write, for example because of clock skew. Return None
    if a replica held siblings or the updates commute, because the writes then have no total order.
    """
    keys = build_key_versions(record)
    if keys is None or any(versions.siblings or versions.merges for versions in keys.values()):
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
    """Format a checker's evidence in at most 400 characters, followed by its time window if known.

    Return None if there is no evidence.
    """
    if evidence is None:
        return None
    end = "..." if evidence.end_us is None else evidence.end_us
    window = "" if evidence.start_us is None else f" [{evidence.start_us}, {end}]"
    key = "" if evidence.key is None else f"key {evidence.key}: "
    return (key + evidence.problem)[:400] + window


# ---- Combining verdicts --------------------------------------------------------------------------
def strongest_level(statuses: Mapping[str, str]) -> str:
    """Name the strongest valid level, prefixed with `at least` if a stronger level is unknown.

    Below sequential consistency the levels are not totally ordered, so the result may list several.
    """

    def also(*names: str) -> list[str]:
        return [name for name in names if statuses[name] == "valid"]

    unsure = ""
    for name in CHAIN[:2]:
        if statuses[name] == "valid":
            return unsure + ", ".join([name, *(also("regular") if name != CHAIN[0] else ())])
        if statuses[name] == "unknown":
            unsure = AT_LEAST
    unsure = unsure or (AT_LEAST if statuses["causal"] == "unknown" else "")
    held = also(*CHAIN[2:]) or also(*BESIDE) or also(*SESSIONS)
    return unsure + (", ".join(held + also("regular", "eventual")) or NONE)


RANKS = (*CHAIN, BESIDE, (*SESSIONS, "regular"), "eventual", NONE)


def rank(level: str) -> int:
    """Return a level's position in RANKS, from 0 for linearizable to 6 for none.

    Sequential is 1, causal memory 2, causal consistency or PRAM 3, a session guarantee or regular
    4, and eventual 5.
    """
    first = level.removeprefix(AT_LEAST).split(", ")[0]
    return next(
        place
        for place, names in enumerate(RANKS)
        if first == names or first in names and not isinstance(names, str)
    )


def missing_evidence(row: Row) -> str:
    """Return why a trial could not have violated any level, such as "no write succeeded", or ""."""
    verdict = read_trial({**row, "linearizable": "valid"}, "linearizable")
    return verdict.doubts.get(Doubt.NO_EVIDENCE, "")


def without_vacuous_verdicts(row: Row) -> Row:
    """Return a row in which no level is valid unless the trial could have violated it."""
    if not missing_evidence(row):
        return row
    statuses = {
        name: "invalid" if row.get(f"holds_{name}") == "invalid" else "unknown" for name in LEVELS
    }
    level = strongest_level(statuses)
    verdicts = {f"holds_{name}": status for name, status in statuses.items()}
    return {**row, **verdicts, "level": level, "rank": rank(level)}


def has_lost_writes(row: Row) -> bool:
    """Return whether the replicas or the history of a trial prove that it lost a write."""
    return bool(row["lost_writes"] or row["lost_writes_provable"])


def count_open_losses(rows: Sequence[Row]) -> int:
    """Count the trials that neither lost an acknowledged write nor rule that out."""
    return sum(may_hide(row, "lost_writes") and not has_lost_writes(row) for row in rows)


def worst_status_by_level(rows: Sequence[Row]) -> dict[str, str]:
    """Return each level's worst status over the trials, in the order invalid, unknown, valid."""
    worst = ("invalid", "unknown", "valid").index
    # A row that was stored before the level was checked counts as unknown.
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
    """The trials of one configuration under one fault, compared with the documented guarantee.

    One trial that violates the promised level, or loses an acknowledged write that must be kept,
    proves a violation. Trials without a violation prove nothing.

    `held` has each level's worst status over all trials. `loses` and `reorders` count the trials
    that lost or reordered acknowledged writes. `within` says whether the guarantee held, and is
    None if that is undecided.
    """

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
    def has_guarantee(self) -> bool:
        """Whether the documentation promises anything that a trial could violate."""
        return self.claim.level != NONE or bool(self.claim.beside) or not self.claim.loses

    @property
    def undecided_because(self) -> str:
        """A clause that says why the guarantee is undecided, or "" if it is decided."""
        if self.within is not None:
            return ""
        if "unknown" in (self.held.get(self.claim.level), self.held.get(self.claim.beside or NONE)):
            return next(filter(None, map(missing_evidence, self.rows)), UNDECIDED)
        return "some trials could not rule out a lost write"

    @property
    def sharp(self) -> bool:
        """Whether some trial violated a level that is stronger than the guarantee."""
        above = CHAIN[:1] if self.claim.level == NONE else ABOVE.get(self.claim.level, CHAIN)
        return any(self.held[name] == "invalid" for name in above)

    @property
    def verdict(self) -> str:
        """A phrase that compares the cell's result with the documented guarantee."""
        level, beside = self.claim.level, self.claim.beside or NONE
        if self.within is None:
            phrase = f"undecided, because {self.undecided_because}"
        elif not self.within:
            broken = "invalid" in (self.held.get(level), self.held.get(beside))
            phrase = "VIOLATED" if broken else "acknowledged writes LOST"
        elif self.level == NO_LEVEL:
            phrase = "no level could be checked"
        elif level == NONE:
            weaker = (
                "not linearizable" if self.sharp else "no violation of linearizability observed"
            )
            phrase = f"no guarantee; {weaker}"
        elif level == CHAIN[0]:
            phrase = "as documented"
        elif self.sharp:
            phrase = "as documented, and no stronger"
        else:
            phrase = "as documented; no violation of linearizability observed"
        if undecided := count_open_losses(self.rows):
            phrase += f"; a loss is not ruled out in {format_count(undecided, 'trial')}"
        return phrase + (
            f"; acknowledged writes lost in {self.loses} of {format_count(len(self.rows), 'trial')}"
            if self.loses
            else ""
        )

    @property
    def answered(self) -> float | None:
        """The mean availability during the fault, or over the whole trial if that is not defined."""
        shares = [
            next(
                (
                    row[column]
                    for column in ("availability_during", "availability")
                    if row.get(column) is not None
                ),
                None,
            )
            for row in self.rows
        ]
        measured = [share for share in shares if share is not None]
        return mean_of(measured) if measured else None

    def broken(self, level: str) -> int:
        """Count the trials that violated `level`."""
        return sum(row.get(f"holds_{level}") == "invalid" for row in self.rows)

    def example(self, level: str) -> Row | None:
        """Return the row with the lowest seed that violated `level`, or None if no trial did."""
        return next((row for row in self.rows if row.get(f"holds_{level}") == "invalid"), None)

    def answer(self) -> Answer:
        """Return the cell as one result of the study.

        For each violated level, `broken` holds a counterexample, the number of violating trials and
        the 95% Wilson interval of their fraction. `unbroken_below` is an upper bound on that
        fraction for the levels that held.
        """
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
            expected_from=PUBLICATION,
            undecided_because=self.undecided_because,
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
                "trials_with_unknown_loss": count_open_losses(self.rows),
                "trials_reordering_writes": self.reorders,
                "may_lose_writes": self.claim.loses,
                "source": self.claim.source,
                "broken": examples,
            },
        )

    def as_json(self) -> dict[str, Any]:
        """Return the cell's result as `--json` prints it."""
        return self.answer().as_json()


def violation_rate_bound(trials: int) -> float:
    """Return the 95% upper bound on the violation rate after `trials` trials without a violation.

    This is the exact form of the rule of three (Clopper and Pearson 1934).
    """
    return round_significant(1 - 0.05 ** (1 / trials))


def cell_of(rung: LadderConfig, fault: FaultColumn, rows: list[Row]) -> LadderCell:
    """Combine the trials of one configuration under one fault into a cell."""
    rows = [without_vacuous_verdicts(row) for row in rows]
    claim, held = rung.claim(fault), worst_status_by_level(rows)
    loses = sum(map(has_lost_writes, rows))
    reorders = sum(bool(row["reordered_writes"]) for row in rows)
    statuses = {held[name] for name in (claim.level, claim.beside) if name not in (None, NONE)}
    broken = "invalid" in statuses or (loses > 0 and not claim.loses)
    if broken:
        within = False
    elif "unknown" in statuses or (count_open_losses(rows) and not claim.loses):
        within = None
    else:
        within = True
    return LadderCell(
        rung, fault, rows, claim, held, strongest_level(held), loses, reorders, within
    )
