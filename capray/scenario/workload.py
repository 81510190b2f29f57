"""What clients ask: how often, which keys, reads or writes.  client.py asks it.

Decides: the form of a workload.
May not know: policies, the network.

- Arrivals are a Poisson process (exponential gaps, by an integer table), evenly spaced, or wait for
  the last answer.
- Keys are uniform or Zipfian.
- Written values are distinct within a trial: 1 + node + nodes * (number of the node's write), so
  that value mod nodes tells who wrote it.
- A delete leaves its key without a value (null). What a policy's clients delete, and whether they
  can, its class says (`deletes`): a set's clients remove an element that they have read, a
  counter's, where it can go down, write an amount below 0.

Sources: open loop after Schroeder, Wierman and Harchol-Balter, NSDI 2006 (latency counts from the
intended time); Zipfian keys after YCSB (exponent 0.99), by its plain definition: key i of K has
weight (i + 1) ** -exponent.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Literal

import msgspec

from capray.errors import describe_failed_checks

RATES = "0.001 to 100000 operations per second per node, or 0 for no load"
LEVELS = "fractions that add up to at most 1 (other requests use the policy's default level)"
ALONE = "only false if the workload also has deletes, updates or writes with a TTL"
ABOVE_0 = "a number above 0 and at most 100"
LEADER = -1  # among the nodes' numbers: whoever leads
FOLLOWER = -2  # In the nodes of a fault, this stands for a node that follows the leader.
OF_LOGS = {"write": "append", "read": "poll"}  # what a read and a write are where keys are logs
# asked by clients on machines of their own
FOR_THE_NAMED = ("cas", "acquire", "release", "increment", "write-for")
# transactions (capray/clients/transactions/programs.py) -> how many rows each is about; 0: any number
TRANSACTS = {"pay": 2, "leave": 2, "count": 1, "check": 0}


class Workload(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """The clients' requests; every node has one client."""

    rate: float = 20.0  # operations a second and node; 0: none but the final reads
    read_share: float = 0.5
    delete_share: float = 0.0  # of what is not a read
    # of what is neither a read nor a delete: read first, then written if nobody has written since
    # (where the store can tell, and `updates` is not blind); of clients that know several servers
    update_share: float = 0.0
    updates: Literal["checked", "blind"] = "checked"
    # all that is not a read adds 1 to its key; or writes what is gone after so long. Of the same clients
    increments: bool = False
    ttl_us: int = 0
    levels: tuple[
        tuple[str, float], ...
    ] = ()  # consistency levels that requests ask for, each with its share
    keys: int = 5
    key_distribution: Literal["uniform", "zipfian"] = "uniform"
    zipf_exponent: float = 0.99
    # blocking: evenly spaced, but nothing is asked while the last request waits for its answer
    arrivals: Literal["poisson", "even", "blocking"] = "poisson"
    deadline_us: int = 1_000_000  # counted from the intended time
    # on the node's host, or outside every cut between nodes
    client_placement: Literal["beside", "outside"] = "beside"

    def problems(self) -> list[str]:
        """Complaints, each naming field, value and what it takes."""
        rate, updates = self.rate, self.update_share
        levels = [share for _, share in self.levels]
        part, rest = (
            "a fraction from 0 to 1",
            "a fraction from 0 to 1 of the requests that are not reads",
        )
        alone = not (self.delete_share or self.update_share or self.ttl_us)
        checks = [
            ("rate", rate, rate == 0 or 0.001 <= rate <= 100_000, RATES),
            ("read_share", self.read_share, 0 <= self.read_share <= 1, part),
            ("delete_share", self.delete_share, 0 <= self.delete_share <= 1, rest),
            ("update_share", updates, 0 <= updates <= 1, f"{rest} or deletes"),
            ("levels", self.levels, min(levels, default=0) >= 0 and sum(levels) <= 1, LEVELS),
            ("increments", self.increments, alone or not self.increments, ALONE),
            ("ttl", self.ttl_us, self.ttl_us >= 0, "a duration of 0 or more"),
            ("keys", self.keys, 1 <= self.keys <= 100_000, "a whole number from 1 to 100000"),
            ("zipf_exponent", self.zipf_exponent, 0 < self.zipf_exponent <= 100, ABOVE_0),
            ("deadline", self.deadline_us, self.deadline_us > 0, "a duration above 0"),
        ]
        return describe_failed_checks(checks, "workload.")


class ScheduledRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """One request at a time of its own: the client beside `node` asks `f` of `key`.

    A `node` of LEADER is whoever leads at that moment. Clients on machines of their own are
    numbered after the nodes; `to` is the server that they go to (none: as their library chooses).
    """

    at_us: int
    node: int = 0
    f: Literal[
        "read",
        "write",
        "delete",
        "remove",
        "cas",
        "acquire",
        "release",
        "increment",
        "write-for",
        "append",
        "poll",
        "pay",
        "leave",
        "count",
        "check",
    ] = "read"
    key: str = "x"  # of a transaction its rows, with commas between them: payer,payee
    # what is written or added; of a set, the element that is removed; of a cas, what is expected, what
    # is set; of a write-for, what is written, for how many microseconds; of a poll, from where on
    value: int | str | tuple[int | str | None, int | str] | None = None
    level: str = ""  # the consistency that it asks for; "": the policy's setting
    to: int | None = None

    def problems(
        self, nodes: int, operations: tuple[str, ...], levels: tuple[str, ...] = ()
    ) -> list[str]:
        """Complaints about this request in a cluster of `nodes`, whose clients can ask these, at
        these levels."""
        at = (
            ", ".join(levels)
            or "no value, because this policy has no per-request consistency levels"
        )
        logs = "poll" in operations
        known = operations if logs else ("read", "write", *operations)
        asks = f"an operation that these clients support: {', '.join(known)}"
        asks += " (in a story, write `send x 1 at A` or `poll x at A`)" if logs else ""
        without = self.f in ("read", "delete", "acquire", "release", "leave", "count", "check")
        whole = self.f == "poll" or (self.value is None) == without
        rows, wanted = self.key.split(","), TRANSACTS.get(self.f)
        named = all(rows) and len(set(rows)) == len(rows) == (wanted or len(rows))
        amount = self.f != "pay" or (isinstance(self.value, int) and 0 < self.value <= 10**12)
        somewhere = f"a node from 0 to {nodes - 1}, or {LEADER} for the current leader"
        checks = [
            ("at", self.at_us, self.at_us >= 0, "a duration of 0 or more"),
            ("node", self.node, LEADER <= self.node < nodes, somewhere),
            ("f", self.f, self.f in known or self.f in TRANSACTS, asks),
            ("key", self.key, named or wanted is None, f"{wanted or 'one or more'} different rows"),
            ("value", self.value, amount, "an amount to pay, from 1 to 10^12"),
            ("level", self.level, self.level in ("", *levels), at),
            (
                "value",
                self.value,
                whole,
                "a number or text for a write or remove, and no value for other operations",
            ),
        ]
        return describe_failed_checks(checks, "request.")


@lru_cache(maxsize=16)
def zipf_thresholds(keys: int, exponent: str) -> tuple[int, ...]:
    """Cumulative Zipf weights as integers of 2**32; computed in 30-digit decimals, the same on
    every machine."""
    from decimal import Context, Decimal, localcontext

    with localcontext(Context(prec=30)):
        weights = [Decimal(i + 1) ** -Decimal(exponent) for i in range(keys)]
        total, running, out = sum(weights), Decimal(0), []
        for weight in weights:
            running += weight
            out.append(int(running / total * (1 << 32)))
    return tuple(out)
