"""Versions of the `mysql` policy that are broken on purpose."""

from capray.policies.mysql.group_member import GroupMember
from capray.policies.mysql.replica import MySql
from capray.policies.mysql.source import ReplicatingServer


class _NeverWaits(ReplicatingServer):
    def advance(self):
        self.is_waiting_on = False
        super().advance()


class AcknowledgesAlone(MySql):
    """A semisynchronous source does not wait for a replica. Violates manual 19.4.10."""

    SERVERS = MySql.SERVERS | {"semisync": _NeverWaits}


class _NoBarrier(GroupMember):
    def admit(self, resume, is_read=True):
        resume("")


class ReadsWithoutBarrier(MySql):
    """A read at the level BEFORE does not wait for earlier writes. Violates manual 20.5.3."""

    SERVERS = MySql.SERVERS | {"group": _NoBarrier}


class _OwnMajority(GroupMember):
    def submit(self, event):
        self.append(event)
        super().submit(event)


class CommitsWithoutMajority(MySql):
    """A primary commits before the group has ordered the commit. Violates manual 20.1.1.2."""

    SERVERS = MySql.SERVERS | {"group": _OwnMajority}


class NeverSyncs(MySql):
    """The binary log is never synced, although sync_binlog is 1. Violates manual 19.1.6.4."""

    def persist(self, record, sync=True):
        super().persist(record, sync=False)
