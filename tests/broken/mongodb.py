"""MongoDB, broken on purpose."""

from msgspec.structs import replace

from capray.policies.mongodb.commands import Commands
from capray.policies.mongodb.election import Election
from capray.policies.mongodb.replica import MongoDB


class ConfirmsAlone(MongoDB):
    """The primary is its own majority. Violates the manual, Write Concern: "majority" waits for
    the calculated majority of the members with data."""

    def __init__(self, *given):
        super().__init__(*given)
        self.write_majority = 1


class _NoNoOp(Commands):
    def on_read(self, src, asked):
        super().on_read(src, replace(asked, concern="local"))


class ReadsAtOnce(MongoDB):
    """A linearizable read writes no no-op. Violates waitForLinearizableReadConcernImpl; Jepsen saw
    such reads in 2.6.7, before there was one."""

    COMMANDS = _NoNoOp


class _AnyLog(Election):
    def grants(self, candidate, asked):
        return super().grants(candidate, replace(asked, last=self.me.oplog.last))


class VotesForWhoIsBehind(MongoDB):
    """A voter does not compare oplogs. Violates processReplSetRequestVotes: no vote for a
    candidate whose data is staler."""

    ELECTION = _AnyLog


class CountsWhatIsNotJournalled(MongoDB):
    """No member waits for its disk. Violates writeConcernMajorityJournalDefault."""

    def persist(self, record, sync=True):
        super().persist(record, sync=False)
