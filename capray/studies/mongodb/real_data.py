"""What real replica sets did, and how each run is told to the simulation.

Decides: the numbers, which scenario stands for them, and why a simulated one differs.
May not know: how they are simulated.

In every run one client writes, waits for the answer, and writes again. The fault meets the primary.
Our own runs had a network namespace for each host, on one busy machine of two cores; a cut dropped
every packet, and before each run all secondaries were told to copy from the primary.
The rows of others are single persons' labs, with one to three runs each.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from capray.plain_tables import parse_named_entries, table_lines


class MeasurementSource(NamedTuple):
    """Who measured; how exactly, in seconds; their client's writes a second and its settings."""

    says: str
    exact_s: float
    rate: float
    client: dict[str, Any]


NODE = {"connect_timeout": "30s"}  # the default of the driver for Node.js
SOURCES = {
    "ours": MeasurementSource(
        "Our own runs: MongoDB 8.3.7, PyMongo 4.20, medians of 6", 0.2, 9.6, {}
    ),
    "real-rock": MeasurementSource(
        "Others' runs, by real-rock: real-rock.github.io, posts on MongoDB 8.0.32 in three containers",
        0.5,
        10,
        {},
    ),
    "mongodb-poc": MeasurementSource(
        "Others' runs, by ephico2real2: mongodb-poc, election tuning; three clusters of "
        "Kubernetes in one machine, Node driver 6.19",
        2,
        2,
        NODE,
    ),
    "course": MeasurementSource(
        "Others' runs, of a course: a Vietnamese course on MongoDB 8.0, lessons 7.2 and 7.6, Node driver 7.9",
        0.5,
        50,
        NODE,
    ),
}
# seconds after the fault began, but for the two counts
MEASURES = {
    "elected": "another is elected",
    "writable": "it takes writes",
    "steps_down": "the old primary steps down",
    "longest": "the longest write",
    "leads_again": "the old primary leads again, after the fault's end",
    "lost": "confirmed writes that are lost",
    "election": "an election: 1, or none: 0",
}
FAULTS: dict[str, tuple[str, dict[str, Any]]] = {
    "killed": ("primary killed", {"kind": "crash-process", "nodes": [0]}),
    "frozen": ("primary stands still", {"kind": "pause", "nodes": [0]}),
    "cut": ("primary cut off from the other members", {"shape": "isolate", "nodes": [0]}),
    "gone": ("primary reached by nobody", {"shape": "unplug", "nodes": [0]}),
    "two": ("primary and another of five cut off", {"shape": "0,1|2,3,4"}),
    "asked": ("rs.stepDown()", {}),
}
# source | fault, its seconds | settings; a client's begin with a dot | what was measured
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
_WHY = """
ours cut: they miss by half a second at most; the cause was not looked for
ours two: they miss by half a second at most; the cause was not looked for
mongodb-poc gone: their election came 3 to 5 s later than in our own runs, which their notes do not
  explain; the cut was a Kubernetes policy that may have begun so much later. All that follows the
  election is late with it
mongodb-poc frozen: there a majority confirmed at once. Here, as in our own runs, the other secondary
  waits 17 s for its silent source; it does not where it was copying from the new primary already
"""
WHY = dict(parse_named_entries(_WHY))


class RealMeasurement(NamedTuple):
    """One measured row."""

    source: str
    fault: str
    lasts_s: float
    typed: str  # its settings
    measured: dict[str, float]

    @property
    def says(self) -> str:
        """What happened, in words."""
        lasts = f" for {self.lasts_s:g} s" if self.lasts_s else ""
        typed = self.typed.replace(" .", " ").removeprefix(".").replace(" ", ", ")
        return FAULTS[self.fault][0] + lasts + (f"; {typed}" if typed else "")

    @property
    def name(self) -> str:
        return f"{self.source}: {self.says}"

    def settings(self, of_client: bool) -> dict[str, Any]:
        pairs = [one.split("=") for one in self.typed.split()]
        return {name.lstrip("."): value for name, value in pairs if (name[0] == ".") == of_client}


def _real(source: str, fault: str, typed: str, measured: str) -> RealMeasurement:
    kind, lasts = fault.split()
    pairs = (one.split("=") for one in measured.split())
    typed = typed.removeprefix("-")
    return RealMeasurement(
        source, kind, float(lasts), typed, {name: float(value) for name, value in pairs}
    )


REAL = tuple(_real(*line) for line in table_lines(_REAL))
