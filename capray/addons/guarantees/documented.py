"""The consistency that each database's documentation promises under each kind of fault.

Each database lists its configurations, their claims and the sources of the claims in its part
`guarantees`. `capray search` looks for violations of these claims, and the ladder study tabulates
them.

- A claim is the strongest level that the documentation, the paper or a maintainer promises under a
  fault. The level is `none` if nothing is promised. A claim has a second level if the first level
  does not imply the second.
- A claim also says whether acknowledged writes may be lost.
- A claim is a lower bound, so a trial that reaches a stronger level does not contradict the claim.
- The level `eventual` has no deadline. It is claimed if the system's own intervals (hints, gossip,
  resynchronisation) end within the trial's quiet period, which a fault may prolong.
"""

from typing import Any, NamedTuple


class Claim(NamedTuple):
    """A documented consistency guarantee and its source.

    `loses` says whether acknowledged writes may be lost. `beside` is a second promised level that
    `level` does not imply.
    """

    level: str
    source: str
    loses: bool = False
    beside: str | None = None

    @property
    def words(self) -> str:
        """The promised level or levels, as text."""
        return self.level if self.beside is None else f"{self.level}, {self.beside}"


class LadderConfig(NamedTuple):
    """A database configuration with its documented guarantees.

    `claims` is keyed by a fault's name, by a fault's group, or by `""` for all other faults.
    `workload` holds the fields that differ from the ladder study's default workload.
    """

    name: str
    policy: str
    settings: dict[str, Any]
    claims: dict[str, Claim]
    workload: dict[str, Any] | None = None

    def claim(self, fault: FaultColumn) -> Claim:
        """Return the guarantee that applies under this fault."""
        return self.claims.get(fault.name) or self.claims.get(fault.group) or self.claims[""]

    def under(self, fault: FaultColumn) -> str:
        """Return the label of this configuration's trials under a fault."""
        return f"{self.name} | {fault.name}"


class FaultColumn(NamedTuple):
    """A fault of the ladder study, with its description `words` and its scenario fields `base`.

    `group` is healthy, network, crash, rolling, power, pause, clock or drift.
    """

    name: str
    group: str
    words: str
    base: dict[str, Any]
