"""Members that come, go, and return with an empty disk, under a policy made for it: who is asked,
who starts and stops, and what the record says of it."""

from typing import Any

import pytest

from capray.errors import InputError
from capray.record.record import Record
from capray.replica import Change, Message, Replica, Request
from capray.scenario.scenario import from_dict
from capray.scenario.stories.steps import format_step_line, read_step
from capray.scenario.stories.story import story_from_dict
from capray.simulation.trial import simulate
from capray.simulation.windowed import simulate_in_windows

S = 1_000_000


class Roster(Message, frozen=True):
    """Who is a member, from whoever was asked."""

    members: tuple[int, ...]


class Club(Replica):
    """Keeps a list of members and a value a key, and tells the newest list to all on it."""

    name = "club"
    member_changes = ("add", "remove", "replace", "wipe", "force-new-cluster")
    MESSAGES = (Roster,)

    def on_start(self) -> None:
        self.roster = self.first_members
        self.report_members(self.roster)

    def on_restart(self, journal: list[Any]) -> None:
        self.roster = tuple(journal[-1]) if journal else self.first_members
        self.report_members(self.roster)

    def on_join(self, wiped: bool) -> None:
        self.roster = ()

    def on_change(self, change: Change) -> None:
        if change.what == "remove" and len(self.roster) == 1:
            self.changed(change, "the last one stays")
            return
        gone = () if change.what == "add" else (change.node,)
        members = {*self.roster, change.newcomer} - {*gone, -1}
        if change.what == "force-new-cluster":
            members = {self.node}
        self.changed(change)
        everybody = members | set(self.roster)
        for node in sorted(everybody):
            self.send(node, Roster(tuple(sorted(members))))

    def on_message(self, src: int, message: Roster) -> None:
        if not self.roster:
            self.received(1000)
        self.roster = message.members
        self.persist(list(self.roster))
        self.report_members(self.roster)
        if self.node not in self.roster:
            self.exit("removed", removed=True)

    def on_request(self, request: Request) -> None:
        self.reply(request.id, "ok" if self.roster else "fail")


def trial(*steps: str, nodes: int = 4, **more: Any) -> Record:
    """The record of a story under `Club`; the same on both loops."""
    policy = f"{__name__}:Club"
    story = story_from_dict({"policy": policy, "nodes": nodes, "steps": list(steps), **more})
    record = simulate(story.scenario(), 1)
    windowed = simulate_in_windows(story.scenario(), 1)
    assert windowed.digest() == record.digest() and windowed.members == record.members
    return record


def said(record: Record, what: str) -> list[tuple[float, int, Any]]:
    """What nodes said of the members, by second and node."""
    return sorted(
        (one.at // (S // 10) / 10, one.node, one.voters or one.size or one.why)
        for one in record.members
        if one.what == what and one.node >= 0
    )


def test_a_node_is_not_a_member_until_added() -> None:
    record = trial("1s write x = 1 at D", "2s add D", "3s write x = 2 at D")
    assert said(record, "counts")[:3] == [(0.0, node, (0, 1, 2)) for node in range(3)]
    assert said(record, "counts")[3:] == [(2.0, node, (0, 1, 2, 3)) for node in range(4)]
    assert said(record, "received") == [(2.0, 3, 1000)]
    assert [op.error for op in record.history] == ["connection refused", None]
    [fault] = record.faults
    assert (fault.kind, fault.nodes, fault.until, fault.touched) == (
        "add",
        (3,),
        2 * S,
        {"taken": 1},
    )


def test_clients_send_requests_only_to_current_members() -> None:
    """The load of a node that is no member yet, or no more, is nobody's: it would count as refused."""
    load = {"rate": 20, "keys": 1}
    record = trial("2s add D", "4s remove A", duration="6s", workload=load, quiet="1s")
    asked = {node: [op.invoke / S for op in record.history if op.node == node] for node in (0, 3)}
    assert max(asked[0]) < 4.01 and min(asked[3]) > 2 and max(asked[3]) >= 7
    assert all(op.type == "ok" for op in record.history)


def test_a_membership_change_is_sent_to_a_running_member() -> None:
    record = trial("1s crash-process A", "2s add D", "3s remove A")
    assert said(record, "taken") == [(2.0, 1, ""), (3.0, 1, "")]
    assert said(record, "counts")[-3:] == [(3.0, node, (1, 2, 3)) for node in (1, 2, 3)]


def test_a_membership_change_with_no_running_member_adds_a_note() -> None:
    record = trial("1s crash-process A", "1s crash-process B", "2s add C", nodes=3)
    assert record.faults[-1].note == "no member runs that could be asked"


def test_a_rejected_membership_change_records_the_reason_in_its_note() -> None:
    record = trial("1s remove B", "2s remove A", nodes=2)
    assert [fault.note for fault in record.faults] == ["", "the last one stays"]
    assert [fault.touched for fault in record.faults] == [{"taken": 1}, {"refused": 1}]


def test_a_node_added_while_down_is_a_member_at_once_and_starts_with_its_host() -> None:
    """`member add` first, and the server later: the members count it from the first moment."""
    record = trial("1s crash-host D", "2s add D", "5s restart D")
    counts = said(record, "counts")
    assert (2.0, 0, (0, 1, 2, 3)) in counts
    assert min(at for at, node, _ in counts if node == 3) >= 5, "what A told it waited in TCP"


def test_a_removed_node_can_rejoin_with_an_empty_disk() -> None:
    record = trial("1s remove B", "2s add B", "3s read x at B", nodes=3)
    assert said(record, "exits") == [(1.0, 1, "removed")]
    assert said(record, "received") == [(2.0, 1, 1000)] and record.history[-1].type == "ok"


def test_a_wiped_node_restarts_with_an_empty_disk_and_its_old_identity() -> None:
    record = trial("1s remove C", "2s wipe B for 1s", "2500ms read x at B", "4s read x at B")
    assert record.faults[-1].until == 3 * S
    assert [op.error or op.type for op in record.history] == ["connection refused", "fail"]
    crashed = trial("1s crash-process B", "2s wipe B", "4s restart B", "5s read x at B")
    assert crashed.faults[-1].until == 2 * S and crashed.history[-1].type == "fail"


def test_replace_and_force_new_cluster_update_the_membership() -> None:
    record = trial("1s replace B by D", "2s force-new-cluster at C")
    assert (1.0, 3, (0, 2, 3)) in said(record, "counts")
    assert (2.0, 2, (2,)) in said(record, "counts")
    assert [node for _, node, _ in said(record, "exits")] == [1, 0, 3]


@pytest.mark.parametrize(
    "line", ["add D", "remove B", "replace B by D", "wipe B for 5s", "force-new-cluster at A"]
)
def test_membership_steps_round_trip_through_parsing_and_formatting(line: str) -> None:
    assert format_step_line(read_step(f"3s {line}")) == f"3s      {line}"


@pytest.mark.parametrize(
    ("fault", "says"),
    [
        ({"kind": "add"}, "the node to add"),
        ({"kind": "add", "nodes": [1, 2]}, "the node to add"),
        ({"kind": "replace", "nodes": [1], "by": 1}, "a different node from 0 to 3"),
        ({"kind": "remove", "nodes": [1], "for": "5s"}, "remove is permanent"),
    ],
)
def test_a_membership_change_with_invalid_nodes_is_rejected(
    fault: dict[str, Any], says: str
) -> None:
    with pytest.raises(InputError, match=says):
        from_dict({"policy": f"{__name__}:Club", "nodes": 4, "faults": [{"at": "1s", **fault}]})


def test_a_policy_rejects_membership_changes_that_are_unsupported() -> None:
    fault = {"kind": "add", "at": "1s", "nodes": [2]}
    with pytest.raises(InputError, match="'add' is not accepted.*that write-all supports: wipe"):
        from_dict({"policy": "write-all", "nodes": 3, "faults": [fault]})
    with pytest.raises(InputError, match="members: 4 is not accepted"):
        from_dict({"policy": "write-all", "nodes": 3, "members": 4})
