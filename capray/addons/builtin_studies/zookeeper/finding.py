"""State the finding of experiments/zookeeper_minority.py in sentences."""

from collections.abc import Sequence
from typing import NamedTuple

from capray.addons.builtin_studies.zookeeper.metrics import LIMIT, TICK
from capray.addons.validation.findings import describe_worst, worst_of
from capray.summaries.study_ranges import format_range, format_rounded
from capray.sweep.study_framework.measured_vs_published import Answer, group_by
from capray.sweep.study_framework.partition_options import partition_seconds

LEADER_SIDES = {"follower_cut": "majority", "leader_cut": "minority"}
# A client reads ten times per second, so a server that served none for this long has stopped.
SILENCE_S = 1


class TimeoutPoint(NamedTuple):
    """A timeout and a partition duration, by which the report orders its rows."""

    limit_s: float
    sync_limit: int
    tick_time: str
    cut_s: float


def timeout_point_of(answer: Answer) -> TimeoutPoint:
    """Return the timeout and the partition duration to which an answer belongs."""
    return TimeoutPoint(
        answer["limit"], answer["sync_limit"], answer["tick_time"], partition_seconds(answer["cut"])
    )


def describe_detection(answers: Sequence[Answer], nodes: int) -> str:
    """Give the measured times of the longest partition, with the default settings if they ran."""
    by_point = group_by(answers, timeout_point_of)
    point = max(
        by_point,
        key=lambda point: ((point.tick_time, point.sync_limit) == (TICK, LIMIT), point.cut_s),
    )
    found = group_by(by_point[point], lambda answer: answer.measure)
    times = [
        f"<b>{format_range(answer, 's')}</b> with the leader "
        f"in the {LEADER_SIDES[answer['variant']]}"
        for answer in found["serves"]
        if answer["trials"]
    ]
    sentences = []
    if max(answer["most"] or 0 for answer in found["serves"]) > point.cut_s - SILENCE_S:
        sentences.append(
            f"A partition of {point.cut_s:g} s is too short to "
            "tell how long ZooKeeper takes to detect it."
        )
    served = f"kept serving reads for {', and for '.join(times)}" if times else "served no read"
    sentences.append(f"ZooKeeper's minority side {served}.")
    stalest = worst_of(found["stale"])
    if stalest.exact == 0:
        sentences.append("No read was stale.")
    elif stalest.position:
        seconds = describe_worst(stalest, lambda value: f"{format_rounded(value)} s")
        sentences.append(f"Reads were {seconds} stale.")
    else:
        reason = f", because {stalest.reason}" if stalest.reason else ""
        sentences.append(f"It is unknown whether reads can be stale{reason}.")
    sentences += [
        "With the leader in the minority, the time until the majority's "
        f"first write was <b>{format_range(answer, 's')}</b>."
        if answer["trials"] or not answer.reading.never_ended
        else "With the leader in the minority, the majority accepted no write before the trials ended."
        for answer in found.get("leaderless", ())
    ]
    sentences.append(
        f"These trials had {nodes} nodes, tickTime {point.tick_time}, "
        f"syncLimit {point.sync_limit} and a partition of {point.cut_s:g} s."
    )
    return " ".join(sentences)
