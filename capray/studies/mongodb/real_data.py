"""Failover measurements of real MongoDB replica sets.

The module also defines the simulated fault and settings for each measurement, and explains the
known differences.

In every run, one client wrote, waited for the response and wrote again, and the fault hit the
primary. The runs made for capray used one network namespace per host on a busy machine with two
cores. A partition dropped every packet, and before each run all secondaries were told to sync from
the primary. The other sources are experiments by individuals, with one to three runs each.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from capray.plain_tables import table_lines


class MeasurementSource(NamedTuple):
    """A source of measurements, with its precision in seconds and its client's write rate and
    settings.
    """

    says: str
    exact_s: float
    rate: float
    client: dict[str, Any]


NODE = {"connect_timeout": "30s"}  # The default of the Node.js driver.
SOURCES = {
    "ours": MeasurementSource(
        "Runs made for capray: These values are medians of 6 runs with MongoDB 8.3.7 and "
        "PyMongo 4.20",
        0.2,
        9.6,
        {},
    ),
    "real-rock": MeasurementSource(
        "Runs by real-rock: These values come from posts on real-rock.github.io about "
        "MongoDB 8.0.32 in three containers",
        0.5,
        10,
        {},
    ),
    "mongodb-poc": MeasurementSource(
        "Runs by ephico2real2: These values come from the election tuning in "
        "mongodb-poc, which used three Kubernetes clusters on one machine and the "
        "Node.js driver 6.19",
        2,
        2,
        NODE,
    ),
    "course": MeasurementSource(
        "Runs from a course: These values come from lessons 7.2 and 7.6 of a Vietnamese "
        "course on MongoDB 8.0, which used the Node.js driver 7.9",
        0.5,
        50,
        NODE,
    ),
}
# The description of each metric. Times are measured from the start of the fault unless stated.
MEASURES = {
    "elected": "time until a new primary is elected (s)",
    "writable": "time until the new primary accepts writes (s)",
    "steps_down": "time until the old primary steps down (s)",
    "longest": "longest write latency (s)",
    "leads_again": "time from the end of the fault until the old primary is re-elected (s)",
    "lost": "lost acknowledged writes",
    "election": "whether an election took place (1 or 0)",
}
FAULTS: dict[str, tuple[str, dict[str, Any]]] = {
    "killed": ("primary killed", {"kind": "crash-process", "nodes": [0]}),
    "frozen": ("primary stands still", {"kind": "pause", "nodes": [0]}),
    "cut": ("primary cut off from the other members", {"shape": "isolate", "nodes": [0]}),
    "gone": ("primary reached by nobody", {"shape": "unplug", "nodes": [0]}),
    "two": ("primary and another of five cut off", {"shape": "0,1|2,3,4"}),
    "asked": ("rs.stepDown()", {}),
}
# The columns are the source, the fault with its duration in seconds, the settings and the measured
# values. A client setting begins with a dot.
_REAL = """
ours | killed 20 | - | elected=10 writable=10.1 longest=10.6
ours | cut 30 | .w=1 | elected=10.4 writable=11.6 steps_down=9.9 longest=1.8 lost=94.5
ours | cut 30 | - | elected=10 writable=10.7 steps_down=9.9 longest=18.6 lost=0
ours | frozen 45 | - | elected=10.5 writable=11.2 longest=25.2
ours | gone 45 | - | elected=10.1 writable=11.6 steps_down=9.8 longest=27.7
ours | cut 20 | catch_up_timeout=0s | elected=10.3 writable=10.4 steps_down=9.8 longest=18.3
ours | killed 12 | election_timeout=5s | elected=5.2 writable=5.3 longest=5.8
ours | cut 20 | election_timeout=5s | elected=5.1 writable=10.3 steps_down=4.8 longest=15.9
ours | two 35 | .w=1 | elected=10.4 writable=20.3 steps_down=18.8 longest=1 lost=179
ours | two 35 | - | elected=10 writable=20 steps_down=14.9 longest=22.3 lost=0
ours | cut 9 | - | election=1
ours | cut 6 | - | election=0
ours | cut 4.5 | election_timeout=5s | election=1
ours | cut 3 | election_timeout=5s | election=0
real-rock | killed 20 | - | elected=10.86 writable=10.87 longest=10.8
real-rock | cut 17 | priorities=3,1 | steps_down=9.85 leads_again=11.4
real-rock | asked 0 | - | writable=0.003
mongodb-poc | killed 60 | - | elected=10.3 writable=10.3 longest=10.1
mongodb-poc | frozen 60 | - | elected=10 writable=10.7 longest=37.7
mongodb-poc | frozen 60 | .heartbeat_frequency=2s .connect_timeout=5s | longest=11.5
mongodb-poc | gone 60 | - | elected=15 writable=23.2 longest=47.2
mongodb-poc | gone 60 | catch_up_timeout=0s | writable=15.5
mongodb-poc | killed 60 | election_timeout=5s | writable=5.2
mongodb-poc | frozen 60 | election_timeout=5s | elected=5.1 writable=11
mongodb-poc | gone 60 | election_timeout=5s | elected=7.8 writable=11
mongodb-poc | killed 60 | election_timeout=5s catch_up_timeout=0s | writable=4.9
mongodb-poc | frozen 60 | election_timeout=5s catch_up_timeout=0s | writable=5.1
mongodb-poc | gone 60 | election_timeout=5s catch_up_timeout=0s | writable=8
mongodb-poc | cut 1.5 | - | election=0
mongodb-poc | cut 4.5 | - | election=0
mongodb-poc | cut 6 | - | election=0
mongodb-poc | cut 9 | - | election=0
mongodb-poc | cut 3 | election_timeout=5s | election=0
mongodb-poc | cut 4.5 | election_timeout=5s | election=1
mongodb-poc | cut 9 | election_timeout=5s | election=1
mongodb-poc | cut 1.5 | election_timeout=2s | election=1
mongodb-poc | cut 3 | election_timeout=2s | election=1
course | cut 20 | .w=1 | lost=478
course | cut 20 | - | lost=0 longest=20
course | gone 60 | - | longest=32
course | gone 60 | .socket_timeout=3s | longest=33
"""
WHY = {
    "ours cut": "The values differ by at most 0.5 s. The cause was not investigated.",
    "ours two": "The values differ by at most 0.5 s. The cause was not investigated.",
    "mongodb-poc gone": (
        "This source's election came 3 to 5 s later than in the runs made for capray, and its "
        "notes do not say why. The partition was a Kubernetes network policy, which may have "
        "taken effect that much later. Everything after the election is delayed by the same time."
    ),
    "mongodb-poc frozen": (
        "In this source's run, a majority acknowledged at once. In the simulation and in the "
        "runs made for capray, the other secondary waits 17 s for its unresponsive sync source. "
        "It does not wait if it was already syncing from the new primary."
    ),
}


class RealMeasurement(NamedTuple):
    """The values that one source measured for one MongoDB fault and configuration."""

    source: str
    fault: str
    lasts_s: float
    typed: str  # The settings, as space-separated `name=value` pairs.
    measured: dict[str, float]

    @property
    def says(self) -> str:
        """A description of the fault and the settings, which is part of the trials' label."""
        lasts = f" for {self.lasts_s:g} s" if self.lasts_s else ""
        typed = self.typed.replace(" .", " ").removeprefix(".").replace(" ", ", ")
        return FAULTS[self.fault][0] + lasts + (f"; {typed}" if typed else "")

    @property
    def name(self) -> str:
        return f"{self.source}: {self.says}"

    def settings(self, of_client: bool) -> dict[str, Any]:
        pairs = [pair.split("=") for pair in self.typed.split()]
        return {name.lstrip("."): value for name, value in pairs if (name[0] == ".") == of_client}


def _real(source: str, fault: str, typed: str, measured: str) -> RealMeasurement:
    kind, lasts = fault.split()
    pairs = (pair.split("=") for pair in measured.split())
    typed = typed.removeprefix("-")
    return RealMeasurement(
        source, kind, float(lasts), typed, {name: float(value) for name, value in pairs}
    )


REAL = tuple(_real(*line) for line in table_lines(_REAL))
