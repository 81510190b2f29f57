"""Count what happened to the messages in a trial of experiments/kafka.py."""

from capray.common.plain_data import Row
from capray.measures.consistency.list_anomalous_operations import wrong_answers
from capray.measures.inputs.phases import intended_start_us, is_ok
from capray.measures.readings import Kind, Reading
from capray.record.record import Operation, Record
from capray.scenario.scenario import Scenario
from capray.sweep.study_framework.trial_readings import as_reading, read_trial

ARRIVED = "arrived"
LOST = "lost"
NO_ANSWER = "no answer"
FATES = (ARRIVED, LOST, NO_ANSWER)


def _fate(append: Operation, is_lost: bool) -> str:
    """Return the entry of `FATES` for the message that `append` sent."""
    if is_lost:
        return LOST
    return ARRIVED if is_ok(append) else NO_ANSWER


def read_fate(row: Row, fate: str) -> Reading:
    """Return a trial's fraction of one fate. If more may be lost, then fewer may have arrived."""
    lost = read_trial(row, LOST, like="lost_writes")
    if fate == LOST:
        return lost
    share = as_reading(row[fate])
    if fate == ARRIVED and row[fate] and lost.exact is None:
        return share._replace(kind=Kind.AT_MOST, low=0, doubts=lost.doubts)
    return share


def row_of(scenario: Scenario, record: Record) -> Row:
    """Compute the fractions of messages during the faults that arrived, were lost or got no ack."""
    wrong = wrong_answers(record)
    began = min(fault.at_us for fault in scenario.faults)
    ended = max(fault.at_us + (fault.for_us or 0) for fault in scenario.faults)
    fates = [
        _fate(op, is_lost=i in wrong)
        for i, op in enumerate(record.history)
        if op.f == "append" and began <= intended_start_us(op) < ended
    ]
    shares = {fate: fates.count(fate) / len(fates) for fate in FATES}
    return {"record": record.digest(), "messages": len(fates), **shares}
