"""Settings of the `cassandra` policy: defaults, and what is refused for a cluster."""

from typing import Any

import msgspec
import pytest
from support.contention import contended

from capray.commands.policies import settings_table, show_policies
from capray.errors import InputWarning
from capray.measures.measure import measure
from capray.policies.cassandra.replica import Cassandra
from capray.policies.cassandra.settings import CassandraSettings
from capray.simulation.trial import simulate


@pytest.mark.parametrize(
    "settings, nodes, word",
    [
        ({"replication_factor": 1, "read_consistency": "TWO"}, 3, "read_consistency: TWO"),
        ({"write_consistency": "THREE"}, 2, "write_consistency: THREE"),
        ({"coordinator_only": 3}, 3, "coordinator_only: 3"),
        ({"read_consistency": "SERIAL"}, 3, "SERIAL"),
        (
            {"read_consistency": "LOCAL_SERIAL", "write_consistency": "QUORUM"},
            3,
            "write_consistency QUORUM",
        ),
        ({"past_read_timeouts": (1, 2)}, 3, "past_read_timeouts: [1, 2]"),
        ({"past_read_timeouts": (1, 2, -1)}, 3, "past_read_timeouts: [1, 2, -1]"),
    ],
)
def test_invalid_settings_are_rejected_with_the_name_of_the_setting(
    settings: Any, nodes: int, word: str
) -> None:
    (problem,) = CassandraSettings(**settings).problems(nodes)
    assert word in problem


@pytest.mark.parametrize("nodes", [1, 2, 3, 100])
def test_the_default_replication_factor_is_three_or_all_nodes_if_fewer(nodes: int) -> None:
    settings = CassandraSettings()
    assert settings.problems(nodes) == []
    assert len(Cassandra.placement("anything", nodes, settings)) == min(3, nodes)


def test_data_centres_default_to_network_regions_so_local_quorum_avoids_wan_latency() -> None:
    """Ec2Snitch: a region is a data centre. Oregon is 41 ms from Virginia, one way."""
    settings = {"strategy": "network_topology", "write_consistency": "LOCAL_QUORUM"}
    spans: dict[Any, bool] = {}
    for centres in (None, 1):
        given = settings if centres is None else {**settings, "datacenters": centres}
        scenario = contended(
            {
                "policy": "cassandra",
                "nodes": 9,
                "link": "wan-3dc",
                "settings": given,
                "duration": "3s",
                "quiet": "1s",
            }
        )
        took = [
            op.complete - op.invoke
            for op in simulate(scenario, 1).history
            if op.f == "write" and op.complete is not None
        ]
        spans[centres] = max(took) > 80_000
    assert spans == {None: False, 1: True}


@pytest.mark.parametrize(
    "strategy, link, centres",
    [
        ("network_topology", "wan-3dc", 3),
        ("network_topology", "lan", 1),
        ("simple", "wan-3dc", 1),
    ],
)
def test_the_data_centre_count_follows_network_regions_only_for_network_topology(
    strategy: str, link: str, centres: int
) -> None:
    found = contended({"policy": "cassandra", "link": link, "settings": {"strategy": strategy}})
    assert getattr(found.policy_settings, "datacenters") == centres  # noqa: B009


def test_every_setting_has_a_description() -> None:
    for row in settings_table(Cassandra):
        assert len(row["meaning"]) > 20, row["setting"]


def test_consistency_level_any_is_accepted_only_for_writes() -> None:
    """ "ANY ConsistencyLevel is only supported for writes"."""
    with pytest.raises(msgspec.ValidationError):
        msgspec.convert({"read_consistency": "ANY"}, CassandraSettings)
    assert (
        msgspec.convert({"write_consistency": "ANY"}, CassandraSettings).write_consistency == "ANY"
    )


MS, S = 1_000, 1_000_000


@pytest.mark.parametrize(
    "setting, value, line",
    [
        ("read_request_timeout_us", 5 * S, "read_request_timeout: 5000ms"),
        ("write_request_timeout_us", 2 * S, "write_request_timeout: 2000ms"),
        ("cas_contention_timeout_us", S, "cas_contention_timeout: 1000ms"),
        ("internode_timeout", True, "internode_timeout: true"),
        ("internode_tcp_connect_timeout_us", 2 * S, "internode_tcp_connect_timeout: 2000ms"),
        ("internode_tcp_user_timeout_us", 30 * S, "internode_tcp_user_timeout: 30000ms"),
        ("hinted_handoff", True, "hinted_handoff_enabled: true"),
        ("max_hint_window_us", 3 * 3600 * S, "max_hint_window: 3h"),
        ("hint_window_persistent", True, "hint_window_persistent_enabled: true"),
        ("hints_flush_period_us", 10 * S, "hints_flush_period: 10000ms"),
        ("hinted_handoff_throttle_bytes", 1024 << 10, "hinted_handoff_throttle: 1024KiB"),
        ("commitlog_sync", "periodic", "commitlog_sync: periodic"),
        ("commitlog_sync_period_us", 10 * S, "commitlog_sync_period: 10000ms"),
        ("endpoint_snitch", "simple", "endpoint_snitch: SimpleSnitch"),
        ("dynamic_snitch", True, "dynamic_snitch: true"),
        ("dynamic_snitch_update_interval_us", 100 * MS, "dynamic_snitch_update_interval: 100ms"),
        ("dynamic_snitch_reset_interval_us", 600 * S, "dynamic_snitch_reset_interval: 600000ms"),
        ("dynamic_snitch_badness_percent", 100, "dynamic_snitch_badness_threshold: 1.0"),
        ("phi_convict_threshold", 8, "phi_convict_threshold: 8"),
        ("partitioner", "murmur3", "partitioner: org.apache.cassandra.dht.Murmur3Partitioner"),
        ("gc_grace_us", 864_000 * S, "WITH gc_grace_seconds = 864000"),
        ("read_repair", "blocking", "WITH read_repair = 'BLOCKING'"),
        ("speculative_retry", "99p", "WITH speculative_retry = '99p'"),
    ],
)
def test_defaults_match_cassandra_5_0(setting: str, value: object, line: str) -> None:
    """conf/cassandra.yaml, asked of config.Config of 5.0.4 where a line is a comment there; and a
    table's options."""
    assert getattr(CassandraSettings(), setting) == value, line


@pytest.mark.parametrize(
    "level, healthy, with_two_nodes",
    [("ONE", 1, 1), ("TWO", 1, 1), ("QUORUM", 1, 0), ("SERIAL", 1, 0), ("ALL", 0, 0)],
)
def test_required_replicas_follow_the_replication_factor_even_above_the_node_count(
    level: str, healthy: int, with_two_nodes: int
) -> None:
    """With a factor of 5, QUORUM needs 3 replicas and ALL needs 5 (ConsistencyLevel.blockFor)."""
    settings = {"replication_factor": 5, "read_consistency": level, "write_consistency": level}
    raw = {"policy": "cassandra", "nodes": 3, "settings": settings, "duration": "4s"}
    cut = {"shape": "0,1|2", "at": "2s", "for": "2s"}
    with pytest.warns(InputWarning, match="exceeds the number of nodes") as notes:
        scenario = contended({**raw, "workload": {"rate": 3}, "faults": [cut], "quiet": "0s"})
    assert ("UNAVAILABLE" in str(notes[0].message)) == (not healthy)
    assert sorted(scenario.placement("k0")) == [0, 1, 2]
    row = measure(simulate(scenario))
    assert round(row["availability_before"]) == healthy
    assert round(row["availability_during_majority"]) == with_two_nodes
    needed, _ = Cassandra.needs(3, scenario.policy_settings)
    assert (needed <= 3, needed <= 2) == (healthy, with_two_nodes)


def test_a_data_centre_too_small_for_local_quorum_produces_a_warning() -> None:
    settings = CassandraSettings(
        strategy="network_topology",
        datacenters=3,
        replication_factor=2,
        write_consistency="LOCAL_QUORUM",
    )
    (note,) = settings.cluster_notes(5)
    assert "1 in the smallest of 3 data centres" in note and "LOCAL_QUORUM fail" in note
    assert len(Cassandra.placement("k0", 5, settings)) == 5 and not [*settings.cluster_notes(6)]


def test_the_list_of_settings_gives_no_fixed_default_for_the_ring(capsys):
    show_policies("cassandra", as_json=False)
    text = capsys.readouterr().out
    assert "token_seed is selected by the seed" in text and "hinted_handoff = true" in text
