"""Row locks for single writes, which PostgreSQL does not grant in arrival order.

- A writer that finds the row locked queues for the heavyweight lock on that tuple version. The
  first in the queue waits for the holder's transaction (heap_update).
- When that transaction commits, the row has a new version and all waiters move on to it. If the new
  version is locked again, they wait directly for that transaction, with no queue among them
  (heapam_tuple_lock, XLTW_FetchUpdated: "while rechecking updated tuple").
- When that transaction ends, these waiters all wake up, together with the first in the new
  version's queue. The winner is sampled uniformly. On PostgreSQL 15.18 with two CPUs and 2 to 19
  waiters, each position won about equally often.

The order matters when a synchronous standby is unreachable, because each writer then holds the row
until its client cancels the write, and many waiters are cancelled before they get the lock. With 1,
3 and 10 writes per second on a key, each cancelled after one second, 92%, 64% and 25% of the writes
were committed. A queue would commit nearly all of them.

Sources: heapam.c and README.tuplock of PostgreSQL 15.
"""

from typing import Any

import msgspec


class Write(msgspec.Struct):
    """A write on the primary that waits for its row lock (`lsn` is 0), the disk or a standby.

    `connection` is the connection of a query from a node's driver. `client` is the host of a remote
    client, or -1. `adds` marks SET x = x + value RETURNING x. `keeps` marks SELECT ... FOR UPDATE,
    which writes nothing and holds the lock until its transaction ends.
    """

    src: int
    id: int
    key: str
    value: Any
    lsn: int = 0
    flushed: bool = False
    cancelled: bool = False
    client: int = -1
    adds: bool = False
    keeps: bool = False
    connection: str = ""
    wakes: bool = False  # marks a transaction's commit that waits only for a CPU


class Row(msgspec.Struct):
    """A row that `holder` has locked.

    `queue` waits for the tuple lock, and its first write waits for the holder. `racers` wait
    directly for the holder.
    """

    holder: Write
    queue: list[Write] = []
    racers: list[Write] = []

    def woken(self) -> list[Write]:
        """Return the writes that compete for the row when its holder ends."""
        return [*self.racers, *self.queue[:1]]

    def passes_to(self, winner: Write) -> None:
        """Give the lock to `winner`. The row has a new version, so all other waiters
        become racers.
        """
        self.racers = [write for write in (*self.racers, *self.queue) if write is not winner]
        self.holder, self.queue = winner, []

    def forget(self, write: Write) -> None:
        """Remove a write from the waiters."""
        (self.queue if write in self.queue else self.racers).remove(write)
