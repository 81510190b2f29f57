"""The function group_replication_set_as_primary, which moves the primary's role within a group.

The function refuses unless all members are ONLINE and reachable. The primary first waits for the
transactions that are running, for as long as they take, and accepts new ones meanwhile. It then
becomes read-only, and the new primary becomes writable once it has applied its backlog. The function
needs a member's name, so capray otherwise takes the member that an election would choose.

The real primary becomes read-only when the change is delivered, and the new primary waits for that.
The model reaches the same order by proposing the change after its last commit.

Sources: udf_single_primary.cc, and Primary_election_action::execute_action.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.mysql.messages import SET_PRIMARY
from capray.replica import Action

if TYPE_CHECKING:
    from capray.policies.mysql.group_member import GroupMember

NOT_PRIMARY = "this server is not the primary"
ALONE = "the group has no other member"
RECHECK_US = 10_000  # the pause between checks for the end of transactions, chosen for capray


def begin_switchover(member: GroupMember, action: Action) -> None:
    """Begin to move the role of the primary `member`, or finish `action` with a refusal."""
    view, node = member.channel.view, member.owner.node
    if view is None or view.primary != node or member.is_stopping:
        member.owner.finish_action(action, NOT_PRIMARY)
        return
    target = action.to if action.to >= 0 else min(view.members.keys() - {node}, default=-1)
    refusals = (
        (member.switchover is not None, "another switchover is running"),
        (view.recovering, "a member is still joining the group"),
        (member.channel.detector.suspected_at, "a member is unreachable"),
        (target < 0, ALONE),
        (target == node, f"node {target} is already the primary"),
        (target not in view.members, f"node {target} is not a member of the group"),
    )
    if why := next((text for applies, text in refusals if applies), ""):
        member.owner.finish_action(action, why)
    else:
        member.switchover = GroupSwitchover(member, action, target, view.members[target])
        member.switchover.advance()


class GroupSwitchover:
    """One call of the function, on the old primary."""

    def __init__(self, member: GroupMember, action: Action, target: int, incarnation: int) -> None:
        self.member, self.action, self.target, self.incarnation = (
            member,
            action,
            target,
            incarnation,
        )
        sessions = member.innodb.sessions.values()
        self.transactions = [(each, each.transaction) for each in sessions if each.transaction]
        self.queries = list(member.queries)
        self.is_read_only = self.is_proposed = False

    def advance(self) -> None:
        """Take the next step if the transactions and the view allow that."""
        member, view = self.member, self.member.channel.view
        if view is None:
            self.end("this server has left the group")
        elif view.primary != member.owner.node:
            self.end("")
        elif view.members.get(self.target) != self.incarnation:
            self.end(f"node {self.target} has left the group")
            member.advance()
        elif not self.is_read_only and self._has_running_transactions():
            member.owner.later(RECHECK_US, self.advance)
        elif not self.is_proposed:
            if not self.is_read_only:
                self.is_read_only = True
                member.set_writable(False)
            if not member.commits:
                self.is_proposed = True
                member.channel.propose_control(SET_PRIMARY, self.target, self.incarnation)

    def _has_running_transactions(self) -> bool:
        return any(query in self.member.queries for query in self.queries) or any(
            session.transaction is transaction for session, transaction in self.transactions
        )

    def end(self, why: str) -> None:
        """Return from the function, with the reason `why` if the role has not moved."""
        member = self.member
        member.switchover = None
        member.channel.proposals.pop((SET_PRIMARY, self.target), None)
        member.owner.cancel_later(self.advance)
        member.owner.finish_action(self.action, why)
