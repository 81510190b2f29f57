"""Measure a trial of experiments/members.py, and classify the outcome of its replacement."""

from math import inf
from typing import NamedTuple

from msgspec.structs import replace

from capray.common.plain_data import Row
from capray.common.theme import DARK, LIGHT
from capray.measures.measure import measure
from capray.measures.readings import Kind, Reading, flag_metric_of, is_needed_for_readings
from capray.record.record import Record
from capray.replica import SECOND
from capray.scenario.scenario import Scenario
from capray.sweep.running.trial_rows import build_default_row
from capray.sweep.study_framework.measured_vs_published import Answer
from capray.sweep.study_framework.trial_readings import read_trial

RECOVERS = 10  # A write must succeed more than this many seconds after the last failure.
ADD, REMOVE = "add first", "remove first"
ORDERS = (ADD, REMOVE)
PAUSE_S = 5  # An election alone causes no write outage longer than this.


class ReplacementCase(NamedTuple):
    """A cluster size and the number of its servers that have failed."""

    nodes: int
    dead: int

    @property
    def description(self) -> str:
        return f"{self.nodes} servers, {('one', 'two')[self.dead - 1]} dead"


def case_of(answer: Answer) -> ReplacementCase:
    """Return the cluster size and the number of failed servers that a result describes."""
    return ReplacementCase(answer["servers"], answer["dead"])


class Outcome(NamedTuple):
    """An outcome of a member replacement, with its name in the results, its legend and its colour."""

    name: str
    text: str
    colour: str


GOES_ON = Outcome("goes on", "stays available and survives another failure", DARK["answered"])
REFUSED = Outcome("refused", "rejects the first step and stays available", LIGHT["warn"])
NEXT_LOSS = Outcome("next loss", "stays available until another failure", DARK["stale"])
UNKNOWN = Outcome("unknown", "has too few writes to tell", "#f7f7e0")
STOPS = Outcome("stops", "has a write outage during the replacement", LIGHT["rule"])
# The outcomes from the best to the worst.
OUTCOMES = {outcome.name: outcome for outcome in (GOES_ON, REFUSED, NEXT_LOSS, UNKNOWN, STOPS)}
OUTAGE = "write_outage_us"


def row_of(scenario: Scenario, record: Record) -> Row:
    """Compute a trial's standard metrics and further columns.

    They hold the write outage before the last failure with its flags, the writes that succeeded
    after that failure, and the reason if the first step was rejected.
    """
    last_loss_us = scenario.faults[-1].at_us
    earlier = _measure_until(record, last_loss_us - scenario.workload.deadline_us)
    first_step_us = min(fault.at_us for fault in scenario.faults if fault.kind in ("add", "remove"))
    first = next(fault for fault in record.faults if fault.at == first_step_us)
    return {
        **build_default_row(scenario, record),
        "beside_pause_s": (earlier[OUTAGE] or 0) / SECOND,
        "beside_pause_ended": not read_trial(earlier, OUTAGE).never_ended,
        "beside_pause": {
            column: value
            for column, value in earlier.items()
            if column == OUTAGE or is_needed_for_readings(column)
        },
        "beside_end": _count_writes_after(record, last_loss_us + RECOVERS * SECOND),
        "beside_refused": first.note,
    }


def _measure_until(record: Record, until_us: int) -> Row:
    """Return the standard metrics of the requests before `until_us`.

    The new server's clients do not count, because their requests fail until it has joined.
    """
    new = record.nodes - 1
    history = [op for op in record.history if op.invoke < until_us and op.node != new]
    faults = [fault for fault in record.faults if fault.at < until_us]
    return measure(replace(record, history=history, faults=faults, versions=None, unsettled=[]))


def _count_writes_after(record: Record, since_us: int) -> int | None:
    """Count the successful writes after `since_us`.

    Return 0 if some key accepted none, and None if no client tried to write.
    """
    writes = [op for op in record.history if op.f == "write" and (op.complete or inf) > since_us]
    if not writes:
        return None
    accepted = [op for op in writes if op.type == "ok"]
    serving = {op.node for op in accepted}
    tried = {op.key for op in writes if op.node in serving and op.invoke > since_us}
    return len(accepted) if tried <= {op.key for op in accepted} else 0


def read_pause(row: Row) -> Reading:
    """Return what a trial shows about the write outage before the last failure, in seconds."""
    older = {  # Earlier versions stored only the outage's length and whether it ended.
        OUTAGE: row["beside_pause_s"] * SECOND,
        flag_metric_of(OUTAGE): not row.get("beside_pause_ended", True),
    }
    return read_trial(row.get("beside_pause", older), OUTAGE, scale=1 / SECOND)


def outcome_of(row: Row) -> Outcome:
    """Classify a trial's row as one of OUTCOMES. Time in which no client wrote is no outage."""
    pause = read_pause(row)
    is_long = row["beside_pause_s"] > PAUSE_S
    if is_long and pause.low > PAUSE_S:
        return STOPS
    if is_long or pause.kind is Kind.NOT_APPLICABLE or row["beside_end"] is None:
        return UNKNOWN
    if not row["beside_end"]:
        return NEXT_LOSS
    return REFUSED if row["beside_refused"] else GOES_ON
