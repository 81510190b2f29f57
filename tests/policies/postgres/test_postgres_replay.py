"""A standby replays its log later than it has it: what is read there meanwhile, and what a query
there can hold up. Manual 20.5.1, 20.6.3, 27.4.2; measured on 15.20 (six runs of 1,200 reads, each
sent right after a commit's answer): `on` left 1 to 8 % of them stale, `remote_apply` none."""

from typing import Any

import pytest
from support.postgres_replay import reads_after_commits

from capray import Cluster
from capray.policies.postgres.replay import REPLAY_US, sample_wakeup_delay_us
from capray.replica import Stream

S = 1_000_000


@pytest.mark.extended
def test_remote_apply_prevents_stale_standby_reads_but_commits_more_slowly_than_on() -> None:
    """20.5.1: `on` waits until the standby has "flushed it to disk", `remote_apply` until it has
    "applied it, so that it has become visible to queries"."""
    stale, took = reads_after_commits("on", 600)
    assert 0.01 <= stale <= 0.08
    assert reads_after_commits("remote_apply", 100)[0] == 0
    assert reads_after_commits("remote_apply", 600)[1] > took
    assert reads_after_commits("remote_write", 100)[0] > 0.2, "its disk is still writing"


def test_the_measured_replay_delays_are_sorted_percentiles_with_a_long_tail() -> None:
    """From the standby's flush to the row's being visible there."""
    assert len(REPLAY_US) == 100 and sorted(REPLAY_US) == list(REPLAY_US)
    assert REPLAY_US[50] < 200 and REPLAY_US[-1] > 5_000


def conflict(**settings: Any) -> Cluster:
    """A query of 60 s begins at the standby at 1 s; at 2 s VACUUM removes rows that it needs."""
    cluster = Cluster(
        "postgres",
        2,
        standby=1,
        standby_reads=True,
        synchronous=True,
        query_at="1s",
        query_for="60s",
        vacuum_at="2s",
        deadline="60s",
        query_timeout="60s",
        **settings,
    )
    cluster.write(0, "x", "old")
    cluster.advance("3s")
    return cluster


@pytest.mark.parametrize(("delay", "until"), [("30s", 32), ("5s", 7), ("100s", 61)])
def test_a_conflicting_query_delays_replay_for_max_standby_streaming_delay(
    delay: str, until: int
) -> None:
    """27.4.2: "once the delay specified by max_standby_archive_delay or
    max_standby_streaming_delay has been exceeded, conflicting queries will be canceled"; 15.20:
    each read there was stale for up to 30.8 s."""
    cluster = conflict(max_standby_streaming_delay=delay)
    assert cluster.write(0, "x", "new").type == "ok"
    cluster.advance((until - 1) * S - cluster.now)
    assert cluster.read(1, "x").result == "old"
    cluster.advance((until + 1) * S - cluster.now)
    assert cluster.read(1, "x").result == "new"


def test_with_remote_apply_a_commit_waits_for_a_conflicting_standby_query() -> None:
    """15.20: "every commit at the primary hangs, up to 30.8 s"."""
    write = conflict(synchronous_commit="remote_apply").write(0, "x", "new")
    assert write.type == "ok" and 28 * S < write.complete - write.invoke < 30 * S


def test_hot_standby_feedback_prevents_replay_delays_from_query_conflicts() -> None:
    """20.6.3: it "can be used to eliminate query cancels caused by cleanup records"."""
    cluster = conflict(hot_standby_feedback=True)
    assert cluster.write(0, "x", "new").type == "ok"
    assert cluster.advance("20ms").read(1, "x").result == "new"


def test_process_wakeup_delays_are_long_only_on_a_busy_machine() -> None:
    stream = Stream(0, "waking")
    longest = {
        busy: max(sample_wakeup_delay_us(stream, busy) for _ in range(500))
        for busy in (False, True)
    }
    assert longest[False] < 500 and longest[True] > 3000
