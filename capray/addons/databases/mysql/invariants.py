"""The invariants of MySQL, as server.py, source.py and xcom.py describe them."""

from collections.abc import Iterable, Mapping
from typing import Any

from capray.policies.common import log_invariants as log
from capray.policies.common import storage_invariants as storage
from capray.policies.mysql.group_member import GroupMember
from capray.policies.mysql.messages import Event, View
from capray.policies.mysql.replica import MySql
from capray.policies.mysql.server import EVENT
from capray.replica.invariant import Invariant


def _events_in(record: Any) -> Iterable[Event]:
    return record[1] if record[0] == EVENT else ()


class GtidIdentifiesTransaction(Invariant):
    """A GTID never names two transactions, because a replica skips a GTID that it already has."""

    name = "gtid-is-unique"

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.events: dict[tuple[int, int], tuple[int, Event]] = {}  # GTID -> node, transaction

    def check_synced(self, node: int, record: Any) -> str:
        for event in _events_in(record):
            first, theirs = self.events.setdefault((event.epoch, event.number), (node, event))
            if event != theirs:
                writes = [log.describe_write(each.key, each.value) for each in (theirs, event)]
                return (
                    f"the GTID {event.epoch}:{event.number} is {writes[0]} on node {first} and "
                    f"{writes[1]} on node {node}"
                )
        return ""


class BinaryLog(log.LogInvariant):
    """A server's binary log, in which a transaction is committed once it is visible."""

    @staticmethod
    def watch(replica: MySql) -> Any:
        events = replica.server.log
        state = events, len(events), events[-1:], replica.server.applied, 0, False
        return {"the binary log": state}


class GtidsInOrder(BinaryLog):
    """A server logs the transactions of each source once, in order and without a gap."""

    name = "gtids-in-order"

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.numbers: list[dict[int, int]] = [{} for _ in self.replicas]  # epoch -> last number

    def check_log(self, node: int, name: str, old: log.LogState | None, now: log.LogState) -> str:
        new, removed = self.track(node, name, old, now)
        if old is None or removed:
            self.numbers[node], new = {}, range(1, now.end + 1)
        for event in map(now.at, new):
            if event.number != (expected := self.numbers[node].get(event.epoch, 0) + 1):
                return (
                    f"node {node} logs {self.describe(event)} as GTID {event.epoch}:{event.number}, "
                    f"where GTID {event.epoch}:{expected} is due"
                )
            self.numbers[node][event.epoch] = expected
        return ""


class GroupTotalOrder(BinaryLog, log.StateMachineSafety):
    """All members of a group commit the same transactions in the same order."""

    def applies(self) -> bool:
        return bool(self.settings.replication == "group")


class ViewsAgree(Invariant):
    """All members that install a view agree on its members, its primary and its place in the log."""

    name = "views-agree"

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.views: dict[int, tuple[int, View]] = {}  # number -> node, view

    def applies(self) -> bool:
        return bool(self.settings.replication == "group")

    @staticmethod
    def watch(replica: MySql) -> Any:
        return replica.server.channel.view if isinstance(replica.server, GroupMember) else None

    def check_state(self, replica: MySql, before: Any, now: Any) -> str:
        if now is None:
            return ""
        first, theirs = self.views.setdefault(now.number, (replica.node, now))
        if now != theirs:
            return (
                f"node {first} installs view {now.number} with {_describe_view(theirs)}, and node "
                f"{replica.node} installs it with {_describe_view(now)}"
            )
        return ""


def _describe_view(view: View) -> str:
    members = ", ".join(f"node {node}" for node in sorted(view.members))
    return f"the members {members} and the primary node {view.primary} at position {view.start}"


class SameState(storage.SameState):
    """The members of a group have the same rows at the same position of the binary log."""

    def applies(self) -> bool:
        return bool(self.settings.replication == "group")

    @staticmethod
    def watch(replica: MySql) -> Any:
        return replica.server.applied

    def values(self, replica: MySql) -> Mapping[str, Any]:
        return dict(replica.server.values)


class DurableWhenAcknowledged(storage.DurableWhenAcknowledged):
    """With sync_binlog = 1, a commit is in a synced binary log before it is acknowledged."""

    def copies(self) -> int:
        return 1

    def writes_in(self, record: Any) -> Iterable[tuple[str, Any]]:
        return [(event.key, event.value) for event in _events_in(record)]


INVARIANTS = (
    GtidIdentifiesTransaction,
    GtidsInOrder,
    GroupTotalOrder,
    ViewsAgree,
    SameState,
    DurableWhenAcknowledged,
    storage.QuerySentOnce,
)
