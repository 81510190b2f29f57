"""No length of a partition does clearly more harm than the table of faults shows."""

import os

import pytest

from capray.addons.configs.cluster import ClusterConfig
from capray.addons.configs.table_of_faults.fault_table import plan_fault_rows, seed_count
from capray.addons.configs.table_of_faults.fault_trials import FaultRow, with_worst_lengths
from capray.ray_actors.engines.engine import Engine, EngineConfig
from capray.replica import SECOND

DENSE_S = (*range(1, 40), *range(40, 90, 3), *range(90, 600, 10))
STANDBYS = {"standbys": [1, 2]}
CLUSTERS = {
    "etcd": ("etcd", {"version": "3.5"}),
    "zookeeper": ("zookeeper", {}),
    "redis": ("redis", {"min_replicas_to_write": 1}),
    "mongodb": ("mongodb", {"w": 1}),
    "kafka": ("kafka", {"default_replication_factor": 3, "min_insync_replicas": 2}),
    "mysql-group": ("mysql", {"replication": "group"}),
    "mysql-semisync": ("mysql", {"replication": "semisync", "promote_after": "15s"}),
    "repmgr": ("postgres", STANDBYS | {"promotion": "automatic", "reconnect_attempts": 3}),
    "cassandra": ("cassandra", {"write_consistency": "QUORUM", "read_consistency": "QUORUM"}),
    "cloudnativepg": ("cloudnativepg", STANDBYS),
    "patroni": ("patroni", {"synchronous_mode": True, "use_pg_rewind": True}),
}


def run_partitions(name: str, more_s: tuple[int, ...]) -> tuple[list[FaultRow], list[FaultRow]]:
    """Return the table's rows on long partitions, and the same rows with further lengths."""
    policy, settings = CLUSTERS[name]
    external = [3] if policy == "cloudnativepg" else []
    config = ClusterConfig(
        policy=policy, nodes=3 + len(external), settings=settings, external_nodes=external
    )
    with Engine(EngineConfig(engine="local")) as engine:
        runner, planned = plan_fault_rows(config.scenario(), engine, lambda *_: None, config)
        partitions = [row for row in planned if row.fault.other_lengths_us]
        first = partitions[0].fault
        more_us = {s * SECOND for s in more_s if s * SECOND < first.fault["for_us"]}
        lengths_us = tuple(sorted(more_us.union(first.other_lengths_us)))
        seeds = range(seed_count(config.nodes))
        dense = runner.run(
            "", [(row.with_fault(other_lengths_us=lengths_us), {}, seeds) for row in partitions]
        )
    rows = []
    for row in dense:
        own = [it for it in row.other_lengths if it.fault.fault["for_us"] in first.other_lengths_us]
        rows.append(row._replace(other_lengths=tuple(own)))
    return with_worst_lengths(rows), dense


def tolerated_us(shown_us: int) -> int:
    return shown_us + max(shown_us // 5, 2 * SECOND)


@pytest.mark.extended
def test_table_shows_a_partition_that_heals_just_before_an_expulsion():
    (long, short, *_), _ = run_partitions("mysql-group", ())
    assert short.fault.shortened_from == long.fault.name
    assert short.outcome.outage_us > tolerated_us(long.outcome.outage_us)


@pytest.mark.skipif(not os.environ.get("CAPRAY_FULL"), reason="the long form needs CAPRAY_FULL=1")
@pytest.mark.timeout(1800)  # Patroni's sweep alone takes minutes on a slow machine.
@pytest.mark.parametrize("name", CLUSTERS)
def test_dense_sweep_finds_nothing_clearly_worse_than_the_table(name):
    shown, dense = run_partitions(name, DENSE_S)
    shown_outage_us = max(row.write_outage_us for row in shown)
    shown_loss_us = max(row.outcome.lost_us for row in shown)
    for row in dense:
        outage_us = max(other.write_outage_us for other in row.other_lengths)
        loss_us = max(other.outcome.lost_us for other in row.other_lengths)
        print(name, row.fault.name, (outage_us, shown_outage_us), (loss_us, shown_loss_us))
        assert row.lasts_whole_fault or outage_us <= tolerated_us(shown_outage_us), row.fault.name
        assert row.loss_grows_with_fault or loss_us <= tolerated_us(shown_loss_us), row.fault.name
