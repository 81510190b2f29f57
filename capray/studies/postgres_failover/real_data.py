"""Failover measurements of three real hosts that each ran PostgreSQL, Patroni and etcd.

The module also defines the simulated settings and fault for each measurement, and explains the
known differences. The measurements were made for capray, with one to five runs per configuration:

- The hosts ran Patroni 3.0.2, PostgreSQL 15.20 and etcd 3.4.23, with default settings unless
  stated. In four configurations, etcd ran on three separate hosts.
- Each host was a network namespace on one machine with two cores, which was usually busy with other
  work.
- Each fault lasted 60 s. A network partition dropped every packet.
- The clients knew all three hosts (libpq with target_session_attrs=read-write and a connect_timeout
  of 2 s) and had an operation timeout of 2 s. Their writes were a Poisson process, with 8 per
  second on the majority side, 4 per second beside the old primary, and 1 per second from a client
  without timeouts.
- PostgreSQL took 3 to 12 s to start, or 1 to 2 s while the machine was idle.
"""

from __future__ import annotations

from typing import Any, NamedTuple

AT_S, LASTS_S = 20, 60
TOGETHER, APART = 3, 6  # The node counts with etcd on the database hosts or on its own hosts.
CUT = "0|1,2"
REWIND = {"use_pg_rewind": True}
APART_REWIND = {**REWIND, "standbys": [1, 2], "etcd": [3, 4, 5]}
SYNCHRONOUS = {"synchronous_mode": True}

# The description of each metric. Times are measured from the start of the fault unless stated.
MEASURES = {
    "old_last": "time of the old primary's last acknowledged write (s)",
    "promoted": "time until a new primary is promoted (s)",
    "gap_majority": "write outage on the majority side (s)",
    "gap_old_side": "write outage on the old primary's side (s)",
    "gap_patient": "write outage of a client without timeouts (s)",
    "lost": "lost acknowledged writes",
    "back": "time from the end of the fault until the affected server has caught up (s)",
}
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
        return RANGES[self.name]


REAL = (
    RealMeasurement("primary cut off", REWIND, CUT),
    RealMeasurement("primary cut off, takes the key back", REWIND, CUT, returns=True),
    RealMeasurement("primary cut off, no pg_rewind", {}, CUT),
    RealMeasurement("primary cut off, synchronous_mode", {**REWIND, **SYNCHRONOUS}, CUT),
    RealMeasurement(
        "synchronous_mode, takes the key back", {**REWIND, **SYNCHRONOUS}, CUT, returns=True
    ),
    RealMeasurement("primary cut off, failsafe_mode", {**REWIND, "failsafe_mode": True}, CUT),
    RealMeasurement("primary's host dies", REWIND, crashed=(0,), host=True),
    RealMeasurement("primary's postmaster killed", {**REWIND, "kill_at": f"{AT_S}s"}),
    RealMeasurement("a replica cut off", REWIND, "1|0,2"),
    RealMeasurement("every host isolated", REWIND, "0|1|2", outside=True),
    RealMeasurement("two of three etcd killed", APART_REWIND, crashed=(3, 4)),
    RealMeasurement(
        "etcd killed, failsafe_mode", {**APART_REWIND, "failsafe_mode": True}, crashed=(3, 4)
    ),
    RealMeasurement(
        "replicas killed, synchronous_mode", {**APART_REWIND, **SYNCHRONOUS}, crashed=(1, 2)
    ),
    RealMeasurement(
        "replicas killed, strict",
        {**APART_REWIND, **SYNCHRONOUS, "synchronous_mode_strict": True},
        crashed=(1, 2),
    ),
)

# A cell holds the median of the real runs, followed by their range.
TABLES = (
    """
setting                             |old_last      |promoted      |gap_majority  |gap_old_side
primary cut off                     |17 14.4-19.6  |31 26.2-35.6  |31.3 27.3-35.8|43.6 40.3-45.4
primary cut off, takes the key back |16.7 9.8-19.8 |29.2 23.5-35.2|29.5 24.4-36.1|44.2 40.5-50.5
primary cut off, no pg_rewind       |15.6 11.2-16.1|35 35-35.7    |35.8 34.9-36.7|45.5 44.7-49.4
primary cut off, synchronous_mode   |              |34.9 25.5-35.9|36 25.6-36    |60.9 59.9-61.1
synchronous_mode, takes the key back|              |34.4          |34.9          |60.5
primary cut off, failsafe_mode      |23.7 21.9-24.1|34.7 32.4-35.5|34.9 33.5-35.4|38.2 36.3-38.7
primary's host dies                 |              |33.8 21.9-34.5|35.1 23.1-35.4|34.7 23.1-35.9
primary's postmaster killed         |              |              |14.5 4.7-22.4 |14.7 5-22.7
a replica cut off                   |              |              |1.1 0.8-1.3   |60.3 60.1-60.4
every host isolated                 |17.5 15.6-18  |              |56.5 56.3-56.8|57 56.6-58.3
two of three etcd killed            |16.1 12.2-18.5|              |44.2 42.3-50.5|44.4 42.4-50.4
etcd killed, failsafe_mode          |              |              |1 0.9-1.3     |1.8 1.5-2.6
replicas killed, synchronous_mode   |              |              |2.2 1.6-3.2   |2.6 2.3-3.6
replicas killed, strict             |              |              |75.2 73.2-76.8|75.2 73.4-76.8
""",
    """
setting                             |gap_patient    |lost       |back
primary cut off                     |72 70.6-74.5   |73 63-77   |24.8 11.2-36.6
primary cut off, takes the key back |72.1 67.4-75.5 |282 263-328|4.7 4.6-5.6
primary cut off, no pg_rewind       |73.1 67.4-73.8 |69 44-73   |
primary cut off, synchronous_mode   |67.9 67.3-70.4 |0          |27.4 21.1-36.2
synchronous_mode, takes the key back|70             |242        |4.3
primary cut off, failsafe_mode      |79 78.6-81.1   |99 89-101  |43.4 25.6-47.6
primary's host dies                 |109.5 108.4-111|0          |22.8 20.9-24.9
primary's postmaster killed         |15.4 5.7-24.1  |0          |
a replica cut off                   |4.6 3.8-6      |0          |0.6 0.1-1.1
every host isolated                 |57.3 56.8-57.5 |0          |13.9 13.5-14.5
two of three etcd killed            |45 44.1-51.9   |0          |2.6 1.5-3.1
etcd killed, failsafe_mode          |4.5 3.8-6      |0          |
replicas killed, synchronous_mode   |4.6 3.8-6      |0          |
replicas killed, strict             |74.7 73.3-77.1 |0          |18.6 14-19.1
""",
)


def _read(cell: str) -> Range:
    """Parse a cell such as `17 14.4-19.6`, or a single number, into median, minimum and maximum."""
    median, *least_most = (float(number) for number in cell.replace("-", " ").split())
    least, most = least_most or (median, median)
    return median, least, most


def _read_tables() -> dict[str, dict[str, Range]]:
    """Parse TABLES into the measured ranges, by configuration and metric."""
    ranges: dict[str, dict[str, Range]] = {}
    for table in TABLES:
        heads, *lines = (
            [cell.strip() for cell in line.split("|")] for line in table.split("\n")[1:-1]
        )
        for name, *cells in lines:
            measured = {head: _read(cell) for head, cell in zip(heads[1:], cells) if cell}
            ranges.setdefault(name, {}).update(measured)
    return ranges


RANGES = _read_tables()
_TWICE = (
    "In real Patroni, two threads demote at once and each starts PostgreSQL (demote in "
    "ha.py has a FIXME for this; see also follow in postgresql/__init__.py). The "
    "simulation demotes once."
)
_LAST = (
    "The difference is sampling noise. There were only three real runs, whose old primaries "
    "last wrote 12 to 18 s after the fault."
)
# The reasons why a measured median may lie outside the simulated range.
WHY = {
    ("primary cut off, synchronous_mode", "gap_majority"): (
        "The etcd leader was partitioned too. An election of up to 2 s, leases of 31 s, "
        "0.5 s until the next expiry check, 2 s for the unreachable member and 0.6 s for "
        "the promotion add up to 36.1 s."
    ),
    ("primary cut off, failsafe_mode", "lost"): (
        "All three real primaries stopped late, after 22 to 24 s, at 4 writes per "
        "second. 6 of 48 simulated trials lose as many writes."
    ),
    ("primary cut off, failsafe_mode", "back"): _TWICE,
    ("every host isolated", "back"): _TWICE,
    (
        "synchronous_mode, takes the key back",
        "lost",
    ): "The difference is sampling noise from a single real run.",
    ("two of three etcd killed", "gap_majority"): _LAST,
    ("two of three etcd killed", "gap_old_side"): _LAST,
    (
        "replicas killed, strict",
        "back",
    ): "The difference is sampling noise from three real runs with start times of 3 to 12 s.",
    ("replicas killed, strict", "gap_majority"): (
        "The outage ends when the first replica streams again. Each simulated replica "
        "draws its own start time of 3 to 12 s, but the real replicas shared one machine "
        "and were both slow."
    ),
}
