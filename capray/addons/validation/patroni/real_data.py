"""The settings and faults under which three real hosts with PostgreSQL and Patroni were measured.

measurements.toml has the measured values, the method and the known causes of differences.
"""

from typing import Any, NamedTuple

from capray.addons.validation.real_measurements import load_measurements

AT_S, LASTS_S = 20, 60
WATCHED_S = 60  # How long the real clients kept writing after the fault.
TOGETHER, APART = 3, 6  # The node counts with etcd on the database hosts or on its own hosts.
MEASUREMENTS = load_measurements("capray.addons.validation.patroni")
MEASURES = MEASUREMENTS.titles
Range = tuple[float, float, float]  # The median, the minimum and the maximum.


class RealMeasurement(NamedTuple):
    """A Patroni configuration and the fault under which real hosts were measured."""

    name: str
    settings: dict[str, Any]
    shape: str = "none"  # The partition topology.
    crashed: tuple[int, ...] = ()  # The nodes that are down during the fault.
    host: bool = False
    outside: bool = False  # Whether the clients can reach all hosts during the fault.
    # Whether this entry covers only the runs in which the old primary took the leader key back.
    # That happened on an idle machine, where PostgreSQL starts quickly.
    returns: bool = False

    @property
    def nodes(self) -> int:
        """The number of hosts."""
        return APART if "etcd" in self.settings else TOGETHER

    @property
    def starts(self) -> dict[str, str]:
        """The policy settings for the time that PostgreSQL took to start."""
        least, more = ("1s", "1s") if self.returns else ("3s", "9s")
        return {"start": least, "start_jitter": more}

    @property
    def faults(self) -> list[dict[str, Any]]:
        """The crashes of this measurement, as the faults of a scenario."""
        if not self.crashed:
            return []
        kind = "crash-host" if self.host else "crash-process"
        when = {"at": f"{AT_S}s", "for": f"{LASTS_S}s"}
        return [{"kind": kind, "nodes": list(self.crashed), **when}]

    @property
    def ranges(self) -> dict[str, Range]:
        """The median, minimum and maximum of each measured metric."""
        return MEASUREMENTS.named(self.name).spreads


def _read_scenario(name: str, scenario: dict[str, Any]) -> RealMeasurement:
    real = RealMeasurement(name, **scenario)
    return real._replace(crashed=tuple(real.crashed))  # TOML has lists but no tuples.


REAL = tuple(_read_scenario(each.name, each.scenario) for each in MEASUREMENTS.measurements)
