"""The latency model of network links and disks, with presets from published measurements.

Sources of the presets:

- `lan` is one EC2 availability zone with a mean round trip of 0.55 ms (Bailis et al., "Highly
  Available Transactions", VLDB 2014, table 1a). The split into a constant 200 us and an exponential
  part with a mean of 75 us in each direction was chosen for capray.
- `wan-3dc` is Virginia, Oregon and Ireland, with mean round trips of 82.9, 107.9 and 170.6 ms
  (table 1c of that paper). Each direction takes half of the round trip plus the latency of `lan`.
- `lnkd-ssd`, `lnkd-disk`, `ymmr` and `wan` are the production fits in Bailis et al.,
  "Probabilistically Bounded Staleness", VLDB 2012, table 3. The tail index of YMMR's writes is 3.5
  as in the authors' code, because the printed 3.35 does not reproduce their results. `wan` puts
  each node in its own data centre and adds 75 ms to every message.
- The disks `ssd` and `disk` follow etcd's hardware guide, in which a spinning disk syncs in about
  10 ms and an SSD often in less than 1 ms. `fsync-2ms` is the machine on which real servers were
  measured, with a median of 2 ms and a p99 of 20 ms. The lognormal shapes are assumptions.
"""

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
    """The latency, packet loss and transport of the links between the nodes.

    A message's latency is `floor_us`, plus the distance between the two regions, plus a random
    sample.

    Attributes:
        floor_us: A constant that is added to every latency.
        latency: The distribution of the random part.
        by_class: Distributions that replace `latency` for the message kinds `write`, `ack`, `read`,
            `response` and `control`.
        regions: The matrix of one-way distances in microseconds. Node `i` is in region `i %
            len(regions)`.
        names: The names of the regions.
        between: Distributions that replace `latency` between two regions, either in one direction
            (`oslo>lima` or `0>1`) or in both (`oslo-lima`).
    """

    floor_us: int = 0
    latency: AnyDistribution = Constant(1000)
    by_class: dict[str, AnyDistribution] = {}
    regions: tuple[tuple[int, ...], ...] = ()
    names: tuple[str, ...] = ()
    between: dict[str, AnyDistribution] = {}
    loss: float = 0.0  # The fraction of datagrams or TCP segments that are lost.
    duplication: float = 0.0  # The fraction of datagrams that are delivered twice.
    # `policy` selects the transport that the real system uses.
    transport: Literal["policy", "tcp", "datagram"] = "policy"
    # TCP's initial retransmission timeout. The default is Linux's TCP_RTO_MIN, to which the
    # simulation adds the round-trip time as the kernel does. Any other value is used as it is.
    rto_us: int = 200_000
    # Whether the nodes are containers on one machine, so that their kernel timers tick together.
    one_kernel: bool = False

    def of_kind(self, kind: int) -> AnyDistribution:
        """Return the latency distribution for a kind of message, given as an index into KINDS."""
        return self.by_class.get(KIND_NAMES[kind], self.latency)

    def pairs(self) -> dict[tuple[int, int], AnyDistribution]:
        """Return `between` keyed by region numbers. A one-way entry overrides a two-way entry."""
        by_pair = {}
        for key, distribution in sorted(self.between.items(), key=lambda item: ">" in item[0]):
            source, sign, target = _ends(key, region_names(self)) or (0, ">", 0)
            by_pair[source, target] = distribution
            if sign == "-":
                by_pair[target, source] = distribution
        return by_pair

    def distance_us(self, src: int, dst: int) -> int:
        """Return the constant part of the latency between two nodes, in microseconds."""
        if not self.regions:
            return self.floor_us
        count = len(self.regions)
        return self.floor_us + self.regions[src % count][dst % count]

    def lookahead_us(self, nodes: int) -> int:
        """Return the smallest possible one-way latency among `nodes` nodes, but at least 1 us."""
        least = min(inverse_cdf_table(self.of_kind(kind)).least for kind in range(len(KIND_NAMES)))
        # Two nodes from each region are enough to cover every pair of regions.
        count, size = min(nodes, 2 * max(1, len(self.regions))), max(1, len(self.regions))
        least_by_pair = {
            pair: inverse_cdf_table(distribution).least
            for pair, distribution in self.pairs().items()
        }
        soonest = min(
            (
                self.distance_us(a, b) + least_by_pair.get((a % size, b % size), least)
                for a in range(count)
                for b in range(count)
                if a != b
            ),
            default=self.floor_us + least,
        )
        return max(1, soonest)

    def problems(self) -> list[str]:
        """Return an error message for each invalid field of the link."""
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
        drawn |= {f"between.{name}": distribution for name, distribution in self.between.items()}
        unfit = [
            f"link.{name}: {problem}"
            for name, distribution in drawn.items()
            for problem in distribution.problems()
        ]
        return describe_failed_checks(checks, "link.") + unfit


def _ends(key: str, names: Sequence[str]) -> tuple[int, str, int] | None:
    """Parse `oslo>lima` or `0-1` into (region, sign, region). Names can contain hyphens."""
    known = {
        **{str(at): at for at in range(len(names))},
        **{name: at for at, name in enumerate(names)},
    }
    for at, sign in enumerate(key):
        source, target = key[:at].strip(), key[at + 1 :].strip()
        if sign in "->" and source in known and target in known:
            return known[source], sign, known[target]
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

# Each preset's link and its source, which docs/scenarios.md shows.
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
    "three-zones": (
        Link(
            floor_us=200,
            latency=LAN_TAIL,
            regions=((0, 225, 225), (225, 0, 225), (225, 225, 0)),
            names=("a", "b", "c"),
        ),
        "Three `lan` zones, 1 ms apart by round trip (FlashGrid 2023 gives 0.5 to 1.5 ms for AWS)",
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
    """Return the link preset called `name`. Raises InputError for an unknown name."""
    if name not in LINKS:
        raise invalid_value(
            "link", name, "one of " + ", ".join(LINKS) + ", or a table that defines a link"
        )
    return LINKS[name]


def extend_link(replaced: Any, link: Any) -> Any:
    """Return `link`, with the other fields of the link that it replaces if it gives no latency.

    A table gives a latency in its field `latency` or `regions`. Each link is the name of a preset, a
    `Link` or a table whose units have been converted.

    >>> extend_link("wan", {"loss": 0.1})["floor_us"]
    75000
    """
    if not isinstance(link, dict) or link.keys() & {"latency", "regions"}:
        return link
    start = msgspec.to_builtins(link_preset(replaced) if isinstance(replaced, str) else replaced)
    if not isinstance(start, dict):  # Validation reports this link.
        return start
    return {name: it for name, it in start.items() if it} | link


def region_names(link: Link) -> tuple[str, ...]:
    """Return the names of a link's regions, which default to a preset's names or to numbers."""
    return link.names or REGIONS.get(link.regions) or tuple(map(str, range(len(link.regions))))


def disk_preset(name: str) -> AnyDistribution:
    """Return the sync time distribution of a disk preset. Raises InputError for an unknown name."""
    if name not in DISKS:
        raise invalid_value(
            "disk", name, "one of " + ", ".join(DISKS) + ", or a table that defines a distribution"
        )
    return DISKS[name]


def load_files(distribution: AnyDistribution, field: str) -> AnyDistribution:
    """Return a distribution with its measured data loaded. Raises InputError for a bad file."""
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
    """Replace each latency file in a scenario's plain data by the file's contents.

    A stored scenario then no longer depends on the files. Raises InputError for a bad file.
    """
    if isinstance(raw, (list, tuple)):
        return [inline_sample_files(item, field) for item in raw]
    if not isinstance(raw, dict):
        return raw
    if raw.get("shape") in ("empirical", "samples") and ("file" in raw or "values" in raw):
        try:
            distribution = msgspec.convert(raw, Empirical | Samples)
        except msgspec.ValidationError as error:
            raise InputError(f"{field}: {error}") from None
        read = msgspec.to_builtins(load_files(distribution, field))
        return {name: value for name, value in read.items() if value}
    return {
        name: inline_sample_files(value, f"{field}.{name}".strip("."))
        for name, value in raw.items()
    }
