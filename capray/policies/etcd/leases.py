"""etcd's table of leases, called the lessor (server/lease/lessor.go of version 3.4).

Every member knows each lease and its keys from the log, but only the leader tracks expiry. A new
leader gives every lease its full TTL again, plus one election timeout (`Promote`). A lease whose
holder has died therefore survives a leader change. This module uses no messages or timers.

    lessor = Lessor()
    lessor.grant(7, 30_000_000)         # applied from the log on every member
    lessor.attach(7, "leader")
    lessor.promote(now, 1_000_000)      # this member has become the leader
    lessor.renew(7, now)                # returns the TTL
    lessor.expired(now)                 # returns the leases that should be revoked
    lessor.revoke(7)                    # applied from the log; returns the keys to delete
"""

import msgspec

from capray.replica import NEVER_US


class Lease(msgspec.Struct):
    """An etcd lease with its TTL, its keys, and its expiry time on the leader's clock."""

    ttl_us: int
    until_us: int = NEVER_US
    keys: set[str] = msgspec.field(default_factory=set)


class Lessor:
    """The leases that one etcd member knows."""

    def __init__(self) -> None:
        self.leases: dict[int, Lease] = {}
        self.counts = False  # whether this member is the leader and therefore tracks expiry

    # ---- changes applied from the log ------------------------------------------------------------
    def grant(self, lease: int, ttl_us: int, now: int = 0) -> None:
        """Create a lease. If this member is the leader, the lease's TTL starts at `now`."""
        self.leases[lease] = Lease(ttl_us, now + ttl_us if self.counts else NEVER_US)

    def attach(self, lease: int, key: str) -> None:
        """Attach a key to `lease` and detach it from any other lease. Lease 0 only detaches it."""
        for held in self.leases.values():
            held.keys.discard(key)
        if lease in self.leases:
            self.leases[lease].keys.add(key)

    def revoke(self, lease: int) -> list[str]:
        """Remove a lease, and return the keys that were attached to it."""
        ended = self.leases.pop(lease, None)
        return [] if ended is None else sorted(ended.keys)

    # ---- expiry on the leader --------------------------------------------------------------------
    def promote(self, now: int, extend_us: int) -> None:
        """Start tracking expiry as the new leader, and give each lease its TTL plus `extend_us`."""
        self.counts = True
        for held in self.leases.values():
            held.until_us = now + held.ttl_us + extend_us

    def demote(self) -> None:
        """Stop tracking lease expiry, because this member is no longer the leader."""
        self.counts = False
        for held in self.leases.values():
            held.until_us = NEVER_US

    def renew(self, lease: int, now: int) -> int:
        """Renew a lease and return its TTL in microseconds, or 0 if it is unknown or has
        expired.
        """
        held = self.leases.get(lease)
        if held is None or held.until_us <= now:
            return 0
        held.until_us = now + held.ttl_us
        return held.ttl_us

    def expired(self, now: int) -> list[int]:
        return [lease for lease, held in self.leases.items() if held.until_us <= now]
