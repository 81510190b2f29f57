"""PostgreSQL's standbys come, go, and return with an empty disk: pg_basebackup, replication slots, and
when a newcomer counts. Manual 27.2.5, 27.2.6, 27.2.8."""

from typing import Any

import pytest
from support.postgres_membership import ONE_GB, S, is_up_to_date, membership_events

from capray.errors import InputError
from capray.measures.measure import measure
from capray.record.record import Record
from capray.scenario.stories.story import story_from_dict
from capray.simulation.trial import simulate


def trial(*steps: str, nodes: int = 3, policy: str = "postgres", **settings: Any) -> Record:
    """Clients at every node write; A is the primary, all others are standbys."""
    given = {"standbys": list(range(1, nodes)), "rejoin": "never", **settings}
    load = {"rate": 3, "keys": 3, "read_share": 0.0}
    plain = {"duration": "60s", "quiet": "1s", "workload": load, "settings": given}
    story = story_from_dict({"policy": policy, "nodes": nodes, "steps": list(steps), **plain})
    return simulate(story.scenario(), 1)


@pytest.mark.parametrize(("checkpoint", "takes"), [("0s", 10), ("15s", 25)])
def test_a_new_standby_takes_a_base_backup_and_then_streams(checkpoint: str, takes: int) -> None:
    """pg_basebackup: the checkpoint, then the data at their rate; the log that is written meanwhile
    comes along."""
    record = trial("10s add C", backup_checkpoint=checkpoint, **ONE_GB)
    [(node, at)] = membership_events(record, "caught up")
    assert node == 2 and takes <= at - 10 < takes + 1
    assert is_up_to_date(record, 2)
    row = measure(record)
    assert row["moved_bytes"] > 1_000_000_000 and takes <= row["catch_up_time_us"] / S < takes + 1


def test_a_network_partition_delays_a_base_backup() -> None:
    record = trial("10s add C", "14s partition A,B|C", "22s heal", **ONE_GB)
    [(_, at)] = membership_events(record, "caught up")
    assert 18 <= at - 10 <= 32


def test_a_base_backup_restarts_after_the_primary_crashes() -> None:
    record = trial("10s add C", "15s crash-process A", "17s restart A", **ONE_GB)
    [(_, at)] = membership_events(record, "caught up")
    assert 27 <= at <= 30


@pytest.mark.repeats
@pytest.mark.parametrize("names", ["FIRST 1 (1, 2)", "FIRST 2 (1, 2)"])
def test_a_new_standby_counts_for_synchronous_commits_once_streaming(names: str) -> None:
    """27.2.8: "only standbys directly connected"; FIRST 2 waits for it from the beginning."""
    record = trial("10s add C", "40s crash-process B", synchronous_standby_names=names, **ONE_GB)
    writes = [op for op in record.history if op.f == "write" and op.type == "ok"]
    assert bool([op for op in writes if op.complete < 19 * S]) == (names == "FIRST 1 (1, 2)")  # type: ignore[operator]
    assert bool([op for op in writes if op.complete > 41 * S]) == (names == "FIRST 1 (1, 2)")  # type: ignore[operator]


def test_a_wiped_standby_is_rebuilt_and_no_write_is_lost() -> None:
    record = trial("10s wipe B", **ONE_GB)
    [(node, _)] = membership_events(record, "caught up")
    row = measure(record)
    assert node == 1 and row["lost_writes"] == row["forgotten_writes"] == 0


def test_a_wiped_primary_does_not_lead_again_and_the_standby_is_promoted() -> None:
    """Its data are gone: what the asynchronous standby had not got is lost."""
    record = trial("10s wipe A", "20s crash-process A", promote_at="25s")
    assert [node for _, node, role in record.roles or () if role == "leader"] == [0, 1]


@pytest.mark.repeats
@pytest.mark.parametrize(("kept", "slots", "back"), [("5s", False, False), ("5s", True, True)])
def test_a_standby_cannot_catch_up_after_its_wal_is_removed_unless_a_slot_keeps_the_wal(
    kept: str, slots: bool, back: bool
) -> None:
    """27.2.6: "requested WAL segment ... has already been removed"; a slot keeps it."""
    record = trial("10s crash-process C", "30s restart C", wal_kept=kept, replication_slots=slots)
    assert is_up_to_date(record, 2) == back


def test_removed_standbys_do_not_count_towards_the_election_majority() -> None:
    """Of three standbys two are gone for good; the third wins alone."""
    gone = ("5s remove C", "6s remove D")
    record = trial(
        *gone, "10s crash-process A", nodes=4, promotion="automatic", reconnect_interval="1s"
    )
    assert [node for _, node, role in record.roles or () if role == "leader"] == [0, 1]


def test_unsupported_membership_changes_are_rejected_with_a_reason() -> None:
    assert "it is the primary" in trial("10s remove A").faults[0].note
    assert "`standbys` names" in trial("10s add D", nodes=4, standbys=[1, 2]).faults[0].note
    with pytest.raises(InputError, match="force-new-cluster"):
        trial("10s force-new-cluster at A")
