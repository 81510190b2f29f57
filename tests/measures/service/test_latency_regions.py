"""How long the clients of each region wait, from histories written by hand and a trial."""

import pytest
from support.contention import contended
from support.operations import operation

from capray.commands.terminal.run_output.trial_summary import by_region
from capray.measures.measure import measure
from capray.record.record import ClientPlacement, Record
from capray.simulation.trial import simulate

REGIONS = ("oslo", "lima")


def read(number, node, took, session=None):
    at = 1000 * number
    return operation(
        number, "read", at + 1, at + took, node=node, intended=at, type="ok", session=session
    )


def row(history, nodes=3, **more):
    return measure(
        Record(
            policy="",
            nodes=nodes,
            seed=0,
            scenario="a trial's",
            history=history,
            faults=[],
            versions=None,
            placement={},
            counters={},
            end=1_000_000,
            **more,
        )
    )


def test_latency_is_grouped_by_region_with_nodes_assigned_round_robin():
    found = row([read(0, 0, 10), read(1, 1, 70), read(2, 2, 30), read(3, 2, 20)], regions=REGIONS)
    assert found["region_latency_p50_oslo_read_us"] == 20  # of 10, 30 and 20
    assert found["region_latency_p99_oslo_read_us"] == 30
    assert found["region_latency_p50_lima_read_us"] == 70
    assert found["region_latency_p50_lima_write_us"] is None


def test_latency_counts_for_the_clients_region_and_not_the_servers():
    places = [ClientPlacement("a", 1), ClientPlacement("b", -1)]
    history = [read(0, 0, 90, session=0), read(1, 1, 10, session=1)]
    found = row(history, visitors=places, regions=REGIONS)
    assert found["region_latency_p50_lima_read_us"] == 90
    assert found["region_latency_p50_oslo_read_us"] == 10


def test_a_region_without_a_node_has_no_columns():
    found = row([read(0, 0, 10)], nodes=1, regions=REGIONS)
    assert found["region_latency_p50_oslo_read_us"] == 10
    assert not any("lima" in name for name in found)


@pytest.mark.parametrize("link", ["lan", "wan-3dc"])
def test_trial_has_regional_latency_columns_only_if_its_network_has_regions(link):
    record = simulate(
        contended({"policy": "etcd", "nodes": 3, "link": link, "duration": "4s"}), seed=1
    )
    found = measure(record)
    names = [region for region, _ in by_region(found, record.regions)]
    assert names == ([] if link == "lan" else ["virginia", "oregon", "ireland"])
    columns = {name for name in found if name.startswith("region_latency")}
    assert len(columns) == 4 * len(names)
