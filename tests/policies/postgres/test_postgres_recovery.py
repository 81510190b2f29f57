"""How the PostgreSQL policies recover from faults, and what they report if they cannot."""

import pytest
from support.contention import contended

from capray import Cluster, measure, simulate
from capray.policies import load
from capray.policies.patroni.settings import PatroniSettings
from capray.policies.postgres.settings import PostgresSettings
from capray.policies.profiles import profile_of
from capray.scenario.parse_settings import settings_of

MANUAL = {"standbys": [1, 2]}
AUTOMATIC = {**MANUAL, "promotion": "automatic"}
REPMGR = {**AUTOMATIC, "reconnect_attempts": 2, "reconnect_interval": "1s"}


def trial(policy, settings, *faults, nodes=3, **fields):
    workload = {"rate": 0.5, "keys": 2, "read_share": 0.0, "arrivals": "even"}
    scenario = {"policy": policy, "nodes": nodes, "settings": settings, "workload": workload}
    return simulate(contended({**scenario, "faults": list(faults), **fields}))


def fault(kind, node, at=3, seconds=0):
    return {"kind": kind, "nodes": [node], "at": f"{at}s", "for_us": seconds * 1_000_000}


def partition(shape, seconds):
    return {"shape": shape, "at": "3s", "for": f"{seconds}s"}


def promotions(record):
    return [(at, node) for at, node, role in record.roles if at and role == "leader"]


@pytest.mark.parametrize("settings", [REPMGR, {**AUTOMATIC, "failover_timeout": "8s"}])
def test_repmgr_replaces_a_primary_that_returns_with_an_empty_disk(settings):
    record = trial("postgres", settings, fault("wipe", 0, seconds=1))
    assert [node for _, node in promotions(record)] == [1]
    assert not record.unsettled


def test_a_scripted_write_at_a_rewound_primary_reaches_the_new_primary():
    """With target_session_attrs=read-write, libpq skips a standby (manual 34.1.2)."""
    cluster = Cluster("postgres", 3, **REPMGR, rejoin="rewind").advance("2s")
    cluster.partition("0|rest").advance("30s").heal().advance("30s")
    assert cluster.write(0, "x", 1).type == "ok"


@pytest.mark.extended
def test_a_standby_does_not_follow_a_primary_on_an_older_timeline():
    crashes = fault("crash-process", 0, 5, 75), fault("crash-process", 1, 75, 80)
    record = trial("postgres", {**AUTOMATIC, "rejoin": "rewind"}, *crashes)
    assert measure(record)["divergence_final"] == 0
    assert not record.unsettled


def test_a_rewind_closes_idle_connections():
    read = {"at": "30s", "node": 0, "f": "read", "key": "x"}
    fields = {"workload": {"rate": 0}, "requests": [read], "duration": "32s"}
    record = trial("postgres", REPMGR, fault("pause", 0, seconds=15), **fields)
    assert promotions(record)
    assert record.history[0].type == "ok"


@pytest.mark.parametrize("change", [{"reconnect_attempts": 9}, {"failover_timeout_us": 30_000_000}])
def test_repmgr_fails_over_shortly_before_its_stated_time(change):
    settings = {**AUTOMATIC, **change}
    [reaction] = profile_of("postgres").reactions(PostgresSettings(**settings))
    [(at, _)] = promotions(trial("postgres", settings, fault("crash-host", 0)))
    assert reaction.latest_us - 10e6 <= at - 3e6 <= reaction.latest_us


def test_strict_commits_resume_with_the_promotion_after_a_crash():
    strict = {"synchronous_mode": True, "synchronous_mode_strict": True}
    record = trial("patroni", strict, fault("crash-process", 0), duration="45s")
    [(at, _)] = promotions(record)
    first = min(
        (op for op in record.history if op.invoke > at), key=lambda op: (op.type != "ok", op.invoke)
    )
    assert first.invoke - at <= 2e6  # Each client writes every 2 s.


def extended(*values):
    return pytest.param(*values, marks=pytest.mark.extended)


@pytest.mark.parametrize(
    ("policy", "settings", "faults", "node", "remedy"),
    [
        ("postgres", MANUAL, [fault("wipe", 0, seconds=1)], 0, "promote a standby"),
        ("postgres", REPMGR, [fault("crash-host", 0), fault("crash-host", 1)], 2, "by hand"),
        ("postgres", {**REPMGR, "rejoin": "never"}, [partition("0|rest", 20)], 1, "stop node 0"),
        (
            "postgres",
            {**MANUAL, "rejoin": "rewind"},
            [fault("promote", 1), fault("promote", 2)],
            1,
            "stop one of them",
        ),
        (
            "postgres",
            {**MANUAL, "wal_kept": "2s"},
            [fault("crash-host", 2, 3, 9)],
            2,
            "base backup",
        ),
        extended("patroni", {}, [partition("0|rest", 80)], 0, "use_pg_rewind"),
        extended(
            "patroni",
            {"synchronous_mode": True, "etcd": [2]},
            [fault("crash-host", 0), fault("crash-host", 1)],
            2,
            "patronictl failover",
        ),
        extended(
            "cloudnativepg", {"standbys": [1, 2]}, [partition("0,1|2", 90)], 1, "delete its pod"
        ),
    ],
)
def test_a_cluster_that_needs_an_operator_names_the_node_and_the_remedy(
    policy, settings, faults, node, remedy
):
    first = trial(policy, settings, *faults).unsettled[0]
    assert first.node == node
    assert remedy in first.remedy


@pytest.mark.parametrize(
    ("policy", "settings", "has_note"),
    [
        ("cloudnativepg", {}, True),
        ("dynamo", {}, True),
        ("postgres", AUTOMATIC, True),
        ("postgres", {}, False),
        ("patroni", {}, False),
    ],
)
def test_only_a_model_without_real_measurements_says_so(policy, settings, has_note):
    record = trial(policy, settings, duration="10ms")
    complete = settings_of(load(policy), settings)
    notes = profile_of(policy).describe_known_differences(complete, record)
    assert any("never compared" in note for note in notes) == has_note


def test_zones_spread_the_etcd_members_unless_the_user_has_placed_them():
    assert {node % 3 for node in PatroniSettings().in_zones(3).etcd} == {0, 1, 2}
    assert PatroniSettings(etcd=(4,)).in_zones(3).etcd == (4,)


def test_a_primary_needs_an_operator_once_its_only_synchronous_standby_is_removed():
    settings = {"standby": 1, "synchronous": True}
    [unsettled] = trial("postgres", settings, fault("remove", 1), nodes=2).unsettled
    assert "synchronous_standby_names" in unsettled.remedy
    failover = {
        **settings,
        "promotion": "automatic",
        "rejoin": "rewind",
        "failover_timeout": "4s",
        "after_promotion": "alone",
    }
    faults = fault("stop", 0, 1, 11), fault("remove", 0, 18)
    for later in ((), (fault("crash-process", 1, 22, 1),)):
        [unsettled] = trial("postgres", failover, *faults, *later, nodes=2).unsettled
        assert "synchronous_standby_names" in unsettled.remedy
    with_spare = {**MANUAL, "synchronous": True}
    assert not trial("postgres", with_spare, fault("remove", 1)).unsettled
