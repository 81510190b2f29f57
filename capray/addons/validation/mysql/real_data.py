"""The scenarios that repeat the measurements of real MySQL servers.

measurements.toml has the measured values, the method and the known causes of differences.
"""

from collections.abc import Mapping
from typing import Any

import msgspec

from capray.addons.validation.real_measurements import load_measurements
from capray.addons.validation.transactions.configurations import BUSY, LOCAL
from capray.sweep.grid import Grid, Variant

FAULT_AT_S = 4.2
KILL_AFTER_S = 5  # in `source_cut_killed`, from the start of the partition to the kill
# Eight real clients ran about 2,870 transfers in 12 s, so a transfer took 33 ms. Its pauses account
# for 30 ms, which leaves 0.6 ms for the round trip of each of its five statements.
BUSY_LINK = {**LOCAL["link"], "latency": {"shape": "exponential", "mean_us": 250}}
# The median latency of a real write before the fault, over all runs of a mode. A simulated write
# spends nearly all of its time on the disk, so the simulated disk gets this median.
HEALTHY_WRITE_US = {"async": 3_500, "semisync": 6_800, "group": 8_100}
FAULTS = {
    "none": "no fault",
    "holder_cut": "lock holder partitioned",
    "holder_cut_silent": "lock holder partitioned for good",
    "holder_gone": "lock holder closes its connection",
    "source_cut": "source partitioned",
    "replica_cut": "replica partitioned",
    "source_killed": "source killed",
    "source_cut_killed": "source restarted while partitioned",
    "primary_cut": "primary partitioned",
    "secondary_cut": "secondary partitioned",
    "primary_killed": "primary killed",
    "primary_paused": "primary paused",
}
MEASUREMENTS = load_measurements("capray.addons.validation.mysql")
METRICS = MEASUREMENTS.titles
# In a partition, the real runs sent one more write, to a key of its own, after 0.2 s.
PROBE = {"at": f"{FAULT_AT_S + 0.2:g}s", "node": 0, "f": "write", "key": "probe", "value": -1}


def measured_hosts(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return a scenario's links and disks, with the latencies of the real servers in this mode."""
    return {
        **LOCAL,
        "disk": {**LOCAL["disk"], "median_us": HEALTHY_WRITE_US[settings["replication"]]},
    }


def one_point(label: str, nodes: int, seconds: float) -> Grid:
    """Return the grid in which the configuration `label` runs for this time on this many nodes."""
    return Grid(nodes=(nodes,), durations=(f"{round(seconds, 6):.15g}s",), labels=(label,))


class RealRun(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One measured setting.

    The fault lasted `fault_s`, and the clients ran until `watched_s`. A killed server was serving
    again at `up_s`. `work` names the transaction workload, if there was one.
    """

    fault: str
    fault_s: int | float  # A whole number stays an int, because it is part of the trials' label.
    watched_s: int
    settings: dict[str, Any]
    medians: dict[str, float]
    configuration: str = ""
    nodes: int = 3
    up_s: float = 0
    work: str = ""

    @property
    def name(self) -> str:
        """The fault and the configuration in words."""
        length = f" for {self.fault_s} s" if self.fault_s and not self.work else ""
        return "; ".join(filter(None, (FAULTS[self.fault] + length, self.configuration)))

    @property
    def is_single_server(self) -> bool:
        """Whether the run had one server and clients with transactions."""
        return bool(self.settings["replication"] == "none")

    @property
    def duration_s(self) -> float:
        """How long the clients of a trial run."""
        if self.work:
            return self.fault_s
        # These real runs ended soon after their last event, so slower trials need more time.
        is_open_ended = "online_s" in self.medians or "freed_s" in self.medians
        return FAULT_AT_S + max(self.watched_s, self.fault_s) + (10 if is_open_ended else 0)

    @property
    def part(self) -> str:
        """The name of the part of the study to which the run belongs."""
        return {"none": "innodb", "group": "group"}.get(self.settings["replication"], "replicas")

    def repeat(self) -> tuple[Variant, Grid]:
        """Return the configuration and the one point with which a sweep repeats this run."""
        clients = {} if self.is_single_server else {"routing": "local", "max_connections": 1000}
        settings, base = clients | self.settings, self.scenario()
        variant = Variant(
            label=self.name, policy="mysql", settings=settings, shape="none", base=base
        )
        return variant, one_point(
            self.name, 1 if self.is_single_server else self.nodes, self.duration_s
        )

    def scenario(self) -> dict[str, Any]:
        """Return the fields of the scenario that repeats this run, but not its settings or length."""
        if self.work == "on_call":
            load: dict[str, Any] = {"workload": {"rate": 18}, "transactions": {"work": self.work}}
        else:
            load = {"workload": BUSY, "transactions": {"style": self.work}}
        if self.work:
            return {**LOCAL, **load, "link": BUSY_LINK, "clients": [{"count": 8}]}
        if self.is_single_server:
            return {**LOCAL, **self._lock_holder()}
        return {
            **measured_hosts(self.settings),
            "workload": {"rate": 20, "keys": 5},
            "faults": self._faults(),
            **({"start_time": 0} if self.up_s else {}),  # `up_s` already includes the start.
            "requests": [PROBE] if "cut" in self.fault else [],
        }

    def _faults(self) -> list[dict[str, Any]]:
        role, _, kind = self.fault.partition("_")
        node = 2 if role in ("replica", "secondary") else 0
        window = {"nodes": [node], "at": f"{FAULT_AT_S}s", "for": f"{self.fault_s}s"}
        delay_s = KILL_AFTER_S if kind == "cut_killed" else 0
        downtime = {"at": f"{FAULT_AT_S + delay_s}s", "for": f"{self.up_s - delay_s:.1f}s"}
        faults = {
            "cut": {**window, "shape": "isolate"},
            "paused": {**window, "kind": "pause"},
            "killed": {**window, **downtime, "kind": "crash-process"},
        }
        return [faults[part] for part in kind.split("_")]

    def _lock_holder(self) -> dict[str, Any]:
        """Return a scenario in which one client locks a row at 1 s and another client waits for it.

        If the fault has a duration, the lock holder tries to commit 1 s into the fault. Otherwise
        the holder pauses for an hour.
        """
        is_gone = self.fault == "holder_gone"
        holder = {"pause": f"{FAULT_AT_S}s" if self.fault_s else "1h", "patient": not is_gone}
        cut = {"shape": "unplug", "nodes": [1], "at": f"{FAULT_AT_S}s", "for": f"{self.fault_s}s"}
        return {
            "workload": {"rate": 0, "deadline": f"{FAULT_AT_S - 1}s"},
            "transactions": {"style": "in_place", "think": 0},
            "clients": [
                {"name": "holder", "settings": holder},
                {"name": "other", "settings": {"retry": "refused"}},
            ],
            "requests": [
                {"at": at, "node": node, "f": "pay", "key": "a,b", "value": 1}
                for node, at in ((1, "1s"), (2, "4s"))
            ],
            "faults": [] if is_gone else [cut],
        }


REAL = tuple(
    msgspec.convert({**measurement.scenario, "medians": measurement.medians}, RealRun)
    for measurement in MEASUREMENTS.measurements
)
