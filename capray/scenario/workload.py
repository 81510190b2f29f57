"""The workload of a scenario, and single requests that are scheduled for a fixed time.

This module defines and validates the fields. `capray/simulation/nodes/client.py` generates the
requests as follows:

- Arrivals are a Poisson process, are evenly spaced, or are `blocking`, which skips a request while
  another is pending. The first two are open-loop, so latency counts from the intended time
  (Schroeder, Wierman and Harchol-Balter, NSDI 2006).
- Keys are uniform or Zipfian. Zipfian key i has the weight (i + 1) ** -exponent, and the default
  exponent of 0.99 is YCSB's.
- Generated values are unique within a trial, except that an increment always adds 1. A host's write
  number k has the value 1 + host + hosts * k, so a value identifies its writer. Remote clients
  count as hosts.
- `Replica.deletes` says what a delete means for a policy. It clears a key, removes a set element
  that the client has read, or writes a negative amount to a counter.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import Any, Literal

import msgspec

from capray.errors import describe_failed_checks, invalid_value, refused_because

RATES = "0.001 to 100000 operations per second per node, or 0 for no load"
RATE_FIELDS = frozenset(("rate", "total_rate"))  # A workload states its rate in one of these.
LEVELS = "fractions that add up to at most 1 (other requests use the policy's default level)"
ALONE = "only false if the workload also has deletes, updates or writes with a TTL"
ABOVE_0 = "a number above 0 and at most 100"
LEADER = -1  # As a node number, this stands for the current leader.
FOLLOWER = -2  # In the nodes of a fault, this stands for a node that follows the leader.
LEADER_ZONE = -3  # In the nodes of a fault, this stands for all nodes in the leader's zone.
OF_LOGS = {"write": "append", "read": "poll"}  # The operations used if keys are logs.
# Only remote clients can send these operations.
FOR_THE_NAMED = ("cas", "acquire", "release", "increment", "write-for")
# The number of rows that each transaction (capray/clients/transactions/programs.py) names, where 0
# means any number.
TRANSACTS = {"pay": 2, "leave": 2, "count": 1, "check": 0}


class Workload(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """The requests that the clients generate. By default, each node has one client."""

    rate: float = 20.0  # Operations per second per node. With 0, no load is generated.
    read_share: float = 0.5
    delete_share: float = 0.0  # The fraction of non-reads that are deletes.
    # The fraction of the remaining writes that are read-modify-write updates by remote clients. An
    # update uses compare-and-set if the policy has it and `updates` is `checked`.
    update_share: float = 0.0
    updates: Literal["checked", "blind"] = "checked"
    # With `increments`, each write adds 1 to its key. With `ttl_us`, each write expires after that
    # time. Both need remote clients.
    increments: bool = False
    ttl_us: int = 0
    levels: tuple[
        tuple[str, float], ...
    ] = ()  # (consistency level, fraction of requests) for per-request levels.
    keys: int = 5
    key_distribution: Literal["uniform", "zipfian"] = "uniform"
    zipf_exponent: float = 0.99
    # `blocking` is like `even`, but skips a request while the previous request is pending.
    arrivals: Literal["poisson", "even", "blocking"] = "poisson"
    deadline_us: int = 1_000_000  # The client's timeout, counted from the intended start.
    # Whether a node's client runs on the node's host or outside all network partitions.
    client_placement: Literal["beside", "outside"] = "beside"
    # Operations per second of all clients together. A resolved scenario has only `rate`.
    total_rate: float | msgspec.UnsetType = msgspec.UNSET

    def with_rate_per_client(self, nodes: int, remote_rates: Sequence[float | None]) -> Workload:
        """Return the workload with its `total_rate` divided evenly among the clients.

        `remote_rates` has each remote client's own rate, or None if it uses the workload's rate.
        Raises InputError if the total is out of range or contradicts another rate.
        """
        total = self.total_rate
        if total is msgspec.UNSET:
            return self
        if self.rate != Workload().rate:
            require_single_rate({"rate": self.rate, "total_rate": total})
        if any(remote_rates):
            raise refused_because("workload.total_rate", total, "a client group has its own rate")
        clients = remote_rates.count(None) or max(1, nodes)
        if total and not 0.001 <= total / clients <= 100_000:
            bounds = f"{0.001 * clients:g} to {100_000 * clients}"
            accepts = f"{bounds} operations per second for this cluster, or 0 for no load"
            raise invalid_value("workload.total_rate", total, accepts)
        return msgspec.structs.replace(self, rate=total / clients, total_rate=msgspec.UNSET)

    def problems(self) -> list[str]:
        """Return an error message for each invalid field of the workload."""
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


def require_single_rate(fields: object) -> None:
    """Raise InputError if the fields of a workload include both `rate` and `total_rate`."""
    if isinstance(fields, Mapping) and fields.keys() >= RATE_FIELDS:
        accepts = "no value if the rate per node is also given"
        raise invalid_value("workload.total_rate", fields["total_rate"], accepts)


def override_workload(fields: Mapping[str, Any], changes: Mapping[str, Any]) -> dict[str, Any]:
    """Return a workload's fields with `changes`, in which either kind of rate replaces the other.

    >>> override_workload({"rate": 5, "keys": 3}, {"total_rate": 60})
    {'keys': 3, 'total_rate': 60}
    """
    replaced = RATE_FIELDS.difference(changes) if RATE_FIELDS.intersection(changes) else ()
    return {name: value for name, value in {**fields, **changes}.items() if name not in replaced}


class ScheduledRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """A single request, in which the client on `node` sends the operation `f` at time `at_us`.

    `node` can be LEADER, which means the leader at that time. Remote clients are numbered after the
    nodes. `to` is the server that a remote client uses, or None if its library chooses.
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
    key: str = "x"  # A transaction lists its rows, as in "payer,payee".
    # The value to write, add or remove. It is (expected, new) for `cas`, (value, TTL in
    # microseconds) for `write-for`, and the first offset for `poll`.
    value: int | str | tuple[int | str | None, int | str] | None = None
    level: str = ""  # The consistency level, or "" for the policy's setting.
    to: int | None = None

    def problems(
        self, nodes: int, operations: tuple[str, ...], levels: tuple[str, ...] = ()
    ) -> list[str]:
        """Return an error message for each invalid field, given the supported operations and
        levels.
        """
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
    """Return the cumulative Zipf distribution over `keys` keys, scaled to 2**32.

    The weights are computed with 30 decimal digits, so that they are the same on every computer.
    """
    from decimal import Context, Decimal, localcontext

    with localcontext(Context(prec=30)):
        weights = [Decimal(i + 1) ** -Decimal(exponent) for i in range(keys)]
        total, running, out = sum(weights), Decimal(0), []
        for weight in weights:
            running += weight
            out.append(int(running / total * (1 << 32)))
    return tuple(out)
