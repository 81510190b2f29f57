"""What a link and a disk are: floor, distribution for each message class, loss, duplication,
transport; and presets with their sources.

Decides: the numbers of the simulated hardware.
May not know: messages, faults.
Sources:
- `lan`: one availability zone of EC2, mean round trip 0.55 ms (Bailis et al., "Highly Available
  Transactions", VLDB 2014, table 1a);
  the split into a floor of 200 us and an exponential part of mean 75 us a direction is ours.
- `wan-3dc`: Virginia, Oregon, Ireland: mean round trips 82.9, 107.9 and 170.6 ms (the same, table
  1c), half of it a direction, `lan` inside and on top.
- `lnkd-ssd`, `lnkd-disk`, `ymmr`, `wan`: production fits of Bailis et al., "Probabilistically
  Bounded Staleness", VLDB 2012, table 3; YMMR's write tail
  index is 3.5 as in the authors' code (the table prints 3.35, which does not give their results).
  `wan` puts every node in a data centre of its own: 75 ms on each message.
- disks: `ssd` and `disk` after etcd's hardware guide (a spinning disk syncs in about 10 ms, an SSD
  often below 1 ms); `fsync-2ms` is the machine of
  measured runs: median 2 ms, p99 20 ms. Their lognormal shapes are assumptions.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Literal

import msgspec

from capray.errors import InputError, describe_failed_checks, invalid_value
from capray.replica.messages import KINDS
from capray.replica.tcp import RTO_MAX_US
from capray.scenario.latency.distributions import (
    AnyDistribution,
    Constant,
    Empirical,
    Exponential,
    Lognormal,
    Mixture,
    MixtureComponent,
    Pareto,
    Samples,
    inverse_cdf_table,
    read_quantiles,
    read_samples,
    without_ties,
)

KIND_NAMES = KINDS


class Link(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """One direction between two nodes; every link of a scenario is alike but for `regions`.

    A message takes `floor_us` + a draw from `latency` (or from `by_class`: `write ack read response
    control`) + the region's distance. `regions`: one-way microseconds between regions, node i
    standing in region i mod the number of regions. `names`: what they are called. `between`: what
    is drawn in place of `latency` from one region to another (`oslo>lima`, or `0>1`) or both ways
    (`oslo-lima`).
    """

    floor_us: int = 0
    latency: AnyDistribution = Constant(1000)
    by_class: dict[str, AnyDistribution] = {}
    regions: tuple[tuple[int, ...], ...] = ()
    names: tuple[str, ...] = ()
    between: dict[str, AnyDistribution] = {}
    loss: float = 0.0  # share of messages (TCP: segments) lost
    duplication: float = 0.0  # share of datagrams delivered twice
    # policy: what its real system speaks
    transport: Literal["policy", "tcp", "datagram"] = "policy"
    # TCP's first retransmission time-out: Linux's least, TCP_RTO_MIN, which it adds to the smoothed
    # round trip
    rto_us: int = 200_000
    # the nodes are containers or network namespaces of one machine: their kernels' timers are one
    one_kernel: bool = False

    def of_kind(self, kind: int) -> AnyDistribution:
        """The distribution for message class number `kind`."""
        return self.by_class.get(KIND_NAMES[kind], self.latency)

    def pairs(self) -> dict[tuple[int, int], AnyDistribution]:
        """`between` by the regions' numbers; one way wins over both."""
        found = {}
        for key, distribution in sorted(self.between.items(), key=lambda item: ">" in item[0]):
            one, sign, other = _ends(key, region_names(self)) or (0, ">", 0)
            found[one, other] = distribution
            if sign == "-":
                found[other, one] = distribution
        return found

    def distance_us(self, src: int, dst: int) -> int:
        """The constant part between two nodes: floor and distance of their regions."""
        if not self.regions:
            return self.floor_us
        count = len(self.regions)
        return self.floor_us + self.regions[src % count][dst % count]

    def lookahead_us(self, nodes: int) -> int:
        """The smallest one-way latency any link can give, at least 1 us."""
        least = min(inverse_cdf_table(self.of_kind(kind)).least for kind in range(len(KIND_NAMES)))
        # two nodes of each region, where there are so many, are every kind of pair
        count, size = min(nodes, 2 * max(1, len(self.regions))), max(1, len(self.regions))
        own = {pair: inverse_cdf_table(one).least for pair, one in self.pairs().items()}
        soonest = min(
            (
                self.distance_us(a, b) + own.get((a % size, b % size), least)
                for a in range(count)
                for b in range(count)
                if a != b
            ),
            default=self.floor_us + least,
        )
        return max(1, soonest)

    def problems(self) -> list[str]:
        """Complaints, each naming field, value and what it takes."""
        size, names, share = len(self.regions), region_names(self), "a fraction from 0 to below 1"
        square = all(len(row) == size and min(row) >= 0 for row in self.regions)
        ends = f"two regions as a-b, or a>b for one direction, chosen from {', '.join(names)}"
        checks = [
            ("loss", self.loss, 0 <= self.loss < 1, share),
            ("duplication", self.duplication, 0 <= self.duplication < 1, share),
            ("floor_us", self.floor_us, self.floor_us >= 0, "0 or more microseconds"),
            ("rto_us", self.rto_us, 1 <= self.rto_us <= RTO_MAX_US, "1us to 120s (TCP_RTO_MAX)"),
            ("regions", self.regions, square, "a square matrix of one-way latencies"),
            ("names", self.names, len(names) == size, f"a name for each of {size} regions"),
        ]
        for name in self.by_class:
            known = "the message classes " + ", ".join(KIND_NAMES)
            checks.append(("by_class", name, name in KIND_NAMES, known))
        for name in self.between:
            known = ends if size else "a value only if link.regions is set"
            checks.append(("between", name, _ends(name, names) is not None, known))
        drawn = {"latency": self.latency, **self.by_class}
        drawn |= {f"between.{name}": one for name, one in self.between.items()}
        unfit = [f"link.{name}: {said}" for name, one in drawn.items() for said in one.problems()]
        return describe_failed_checks(checks, "link.") + unfit


def _ends(key: str, names: Sequence[str]) -> tuple[int, str, int] | None:
    """`oslo>lima` or `0-1` as numbers of regions; a name may hold a hyphen itself."""
    known = {
        **{str(at): at for at in range(len(names))},
        **{name: at for at, name in enumerate(names)},
    }
    for at, sign in enumerate(key):
        one, other = key[:at].strip(), key[at + 1 :].strip()
        if sign in "->" and one in known and other in known:
            return known[one], sign, known[other]
    return None


SSD_FIT = Mixture(
    (MixtureComponent(0.9122, Pareto(235, 10)), MixtureComponent(0.0878, Exponential(1000 / 1.66)))
)
DISK_WRITE_FIT = Mixture(
    (MixtureComponent(0.38, Pareto(1050, 1.51)), MixtureComponent(0.62, Exponential(1000 / 0.183)))
)
YMMR_WRITE_FIT = Mixture(
    (
        MixtureComponent(0.939, Pareto(3000, 3.5)),
        MixtureComponent(0.061, Exponential(1000 / 0.0028)),
    )
)
YMMR_FIT = Mixture(
    (
        MixtureComponent(0.982, Pareto(1500, 3.8)),
        MixtureComponent(0.018, Exponential(1000 / 0.0217)),
    )
)
LAN_TAIL = Exponential(75)

# name -> the link, and whose it is, as docs/scenarios.md shows it
PRESETS: dict[str, tuple[Link, str]] = {
    "lan": (Link(floor_us=200, latency=LAN_TAIL), "One EC2 zone (Bailis et al., VLDB 2014)"),
    "wan-3dc": (
        Link(
            floor_us=200,
            latency=LAN_TAIL,
            regions=((0, 41_450, 53_950), (41_450, 0, 85_300), (53_950, 85_300, 0)),
        ),
        "EC2 in Virginia, Oregon and Ireland (Bailis et al., VLDB 2014)",
    ),
    "lnkd-ssd": (
        Link(latency=SSD_FIT),
        "LinkedIn's production latencies with SSDs (Bailis et al., VLDB 2012)",
    ),
    "lnkd-disk": (
        Link(latency=SSD_FIT, by_class={"write": DISK_WRITE_FIT}),
        "LinkedIn, spinning disks (Bailis et al., VLDB 2012)",
    ),
    "ymmr": (
        Link(latency=YMMR_FIT, by_class={"write": YMMR_WRITE_FIT}),
        "Yammer (Bailis et al., VLDB 2012)",
    ),
    "wan": (
        Link(floor_us=75_000, latency=SSD_FIT, by_class={"write": DISK_WRITE_FIT}),
        "`lnkd-disk` plus 75 ms between any two nodes (Bailis et al., VLDB 2012)",
    ),
}
LINKS = {name: link for name, (link, _) in PRESETS.items()}

REGIONS = {LINKS["wan-3dc"].regions: ("virginia", "oregon", "ireland")}

DISKS: dict[str, AnyDistribution] = {
    "memory": Constant(0),
    "ssd": Lognormal(800, 0.3),
    "disk": Lognormal(10_000, 0.3),
    "fsync-2ms": Lognormal(2_000, 0.99),
}


def link_preset(name: str) -> Link:
    """A named link.  Raises InputError for an unknown name."""
    if name not in LINKS:
        raise invalid_value(
            "link", name, "one of " + ", ".join(LINKS) + ", or a table that defines a link"
        )
    return LINKS[name]


def region_names(link: Link) -> tuple[str, ...]:
    """What a link's regions are called: by their own names or a preset's, else by their numbers."""
    return link.names or REGIONS.get(link.regions) or tuple(map(str, range(len(link.regions))))


def disk_preset(name: str) -> AnyDistribution:
    """A named disk: the time of one synced write.  Raises InputError for an unknown name."""
    if name not in DISKS:
        raise invalid_value(
            "disk", name, "one of " + ", ".join(DISKS) + ", or a table that defines a distribution"
        )
    return DISKS[name]


def load_files(distribution: AnyDistribution, field: str) -> AnyDistribution:
    """The same distribution with what was measured read in. Raises InputError naming file and
    line."""
    if isinstance(distribution, Empirical) and distribution.file:
        return read_quantiles(distribution.file, field, distribution.unit, distribution.round_trip)
    if isinstance(distribution, Empirical):
        return Empirical(points=without_ties(distribution.points))
    if isinstance(distribution, Samples) and not distribution.times_us:
        return read_samples(distribution, field)
    if isinstance(distribution, Mixture):
        return Mixture(
            tuple(
                MixtureComponent(p.weight, load_files(p.of, field), p.plus_us)
                for p in distribution.parts
            )
        )
    return distribution


def inline_sample_files(raw: Any, field: str = "") -> Any:
    """Plain data of a scenario with every file of measured times read in, so that what is stored of
    it stands alone. Raises InputError naming file and line."""
    if isinstance(raw, (list, tuple)):
        return [inline_sample_files(item, field) for item in raw]
    if not isinstance(raw, dict):
        return raw
    if raw.get("shape") in ("empirical", "samples") and ("file" in raw or "values" in raw):
        try:
            given = msgspec.convert(raw, Empirical | Samples)
        except msgspec.ValidationError as error:
            raise InputError(f"{field}: {error}") from None
        read = msgspec.to_builtins(load_files(given, field))
        return {name: value for name, value in read.items() if value}
    return {
        name: inline_sample_files(value, f"{field}.{name}".strip("."))
        for name, value in raw.items()
    }
