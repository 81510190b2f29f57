"""Named groups of nodes in `Cluster`, in scenarios, in the metrics and in the timeline."""

import pytest
from support.contention import contended

from capray import Cluster, InputError, measure, simulate
from capray.commands.terminal.run_output.trial_text import list_setup
from capray.plotting.single_trial.timeline import build_timeline_dict, lane_order

GROUPS = {"eu": [0, 1], "us": [2, 3], "asia": [4]}


def test_healing_two_groups_restores_their_quorum_and_leaves_the_third_isolated() -> None:
    cluster = Cluster("abd").partition(GROUPS)
    assert cluster.write(0, "x", 1).type != "ok"
    cluster.heal("eu", "us").advance("5s")
    assert cluster.write(0, "x", 2).type == "ok"
    assert cluster.read(4, "x").type != "ok"
    assert cluster.record().faults[1].group_names == ("eu+us", "asia")
    cluster.heal("us", "asia").advance("30s")
    assert cluster.read(4, "x").result == 2
    assert not cluster.active


def test_a_list_of_lists_is_the_same_partition_as_its_text() -> None:
    listed = Cluster("abd").partition([[0, 1], range(2, 4)])
    assert listed.record().digest() == Cluster("abd").partition("0,1|2,3").record().digest()


def test_nodes_outside_the_named_groups_stay_partitioned_after_a_join() -> None:
    cluster = Cluster("abd", 6, zones=3)
    cluster.begin({"groups": {"east": "zone:a", "west": "zone:b"}})
    assert cluster.heal("east", "west").record().faults[1].groups == ((0, 3, 1, 4), (2, 5))


@pytest.mark.parametrize(
    "groups",
    [None, [0, 1], [[0]], [[0], []], [[0], [0]], [[0], [9]], [[0], ["1|2"]], [[0], [1.5]]]
    + [{"<b>": [0], "us": [1]}, {1: [0], 2: [1]}, "eu=0|eu=1", "=0|1", "leader-zone"],
)
def test_invalid_groups_are_rejected(groups) -> None:
    with pytest.raises(InputError):
        Cluster("abd").partition(groups)


@pytest.mark.parametrize("names", [["eu"], ["eu", "eu"], ["eu", "us", "mars"], [["eu", "us"]]])
def test_heal_rejects_names_that_are_not_separate_groups(names) -> None:
    with pytest.raises(InputError, match="two or more of the groups eu, us, asia"):
        Cluster("abd").partition(GROUPS).heal(*names)


def test_the_output_and_the_columns_use_the_names_of_a_scenario() -> None:
    fault = {"groups": {"eu": [0, 1], "us": "rest"}, "at": "1s", "for": "2s"}
    record = simulate(contended({"policy": "abd", "duration": "3s", "faults": [fault]}))
    assert measure(record)["availability_during_us_group"] == 1
    assert dict(list_setup(record, None))["Partition"].startswith("eu: nodes 0,1 | us: nodes 2,3,4")


def test_a_barrier_of_the_timeline_ends_when_its_groups_are_joined() -> None:
    cluster = Cluster("abd").advance("5s").partition(GROUPS).advance("5s")
    record = cluster.heal("eu", "asia").advance("20s").heal().record()
    layout = build_timeline_dict(record)["layout"]
    barriers = [it for it in layout["shapes"] if it.get("layer") == "above"]
    assert lane_order(record) == [0, 1, 4, 2, 3]
    assert "asia" in layout["yaxis"]["ticktext"][2]
    assert [(it["y0"], it["x1"]) for it in barriers] == [(2, 10), (3, 10), (3, 30)]
    assert len({label["yshift"] for label in layout["annotations"]}) == 2
