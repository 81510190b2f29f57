"""What people fear, by name: each as it stands in a scenario, so that one trial meets all of them,
one after another.

Decides: what a fear does, how long it lasts where nobody says it, when it comes.
May not know: settings, measures.

    region-cut                 the region where the leader stands is cut off, for a minute
    pause=3s                   the leader's process stands still for 3 s
    region-cut=10min/year      ten minutes once a year
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any, NamedTuple

import msgspec

from capray.errors import UNITS_US, duration_us, invalid_value, show_us
from capray.scenario.links import disk_preset
from capray.theme import format_duration

Raw = dict[str, Any]  # a scenario as plain data
FIRST_US, REST_US = 10_000_000, 20_000_000  # before the first, and after each
MINUTE, SECOND = UNITS_US["min"], UNITS_US["s"]
STALLS = 0.002  # of a disk's synced writes, where it stalls: one in 20 s at 25 writes a second
PATIENCE_US = 5_000_000  # etcd's own clients wait that long for a server whose disk stalls
OFTEN = {"hour": 8766, "day": 365.25, "week": 52.18, "month": 12, "year": 1}  # in a year


class FaultTemplate(NamedTuple):
    """`said`: what happens, with how long it lasts (`{long}`), and to whom: `{who}` is the leader or
    one machine, `{whose}` the leader's or one. `usual_us`: how long where nobody says it."""

    said: str
    usual_us: int
    fault: Callable[[int], Mapping[str, Any]]


KINDS: dict[str, FaultTemplate] = {
    "region-cut": FaultTemplate(
        "{whose} region is cut off for {long}",
        MINUTE,
        lambda us: {"kind": "partition", "shape": "dc:leader|rest"},
    ),
    "leader-cut": FaultTemplate(
        "{who} is cut off for {long}",
        MINUTE,
        lambda us: {"kind": "partition", "shape": "isolate-leader"},
    ),
    "crash": FaultTemplate(
        "{who} loses power for {long}", MINUTE, lambda us: {"kind": "crash-host"}
    ),
    "two-crashes": FaultTemplate(
        "two machines lose power for {long}",
        MINUTE,
        lambda us: {"kind": "crash-host", "nodes": [0, 1]},
    ),
    "region-crash": FaultTemplate(  # nodes are dealt round, so no region has more than the first
        "the largest region loses power for {long}",
        MINUTE,
        lambda us: {"kind": "crash-host", "nodes": ["dc:0"]},
    ),
    "pause": FaultTemplate(
        "{who} stands still for {long}", 3 * SECOND, lambda us: {"kind": "pause"}
    ),
    "slow-disk": FaultTemplate(
        "every disk stalls for {long} now and then", 3 * SECOND, lambda us: {}
    ),
    "clock": FaultTemplate(
        "{whose} clock is {long} ahead for a minute",
        5 * SECOND,
        lambda us: {"kind": "skew", "nodes": ["leader"], "offset_us": us, "for_us": MINUTE},
    ),
}


class FaultProfile(NamedTuple):
    """One of KINDS, how long it lasts, and how often a year it comes (0: nobody knows)."""

    name: str
    us: int
    a_year: float = 0.0

    @property
    def typed(self) -> str:
        """As one types it for a single trial, where it comes once."""
        usual = self.us == KINDS[self.name].usual_us
        return self.name if usual else f"{self.name}={show_us(self.us)}"

    def said(self, has_leader: bool) -> str:
        """`the leader is cut off for 20 s`; in a store without one `one machine`."""
        who, whose = ("the leader", "the leader's") if has_leader else ("one machine", "one")
        return KINDS[self.name].said.format(who=who, whose=whose, long=format_duration(self.us))


def parse_fault_profile(text: str) -> FaultProfile:
    """`crash`, `pause=3s`, `region-cut=10min/year`.  Raises InputError."""
    asked, _, often = text.partition("/")
    name, equals, length = asked.partition("=")
    if name not in KINDS:
        raise invalid_value(
            "fear", text, f"one of {', '.join(KINDS)}, each also with a length: pause=3s"
        )
    us = duration_us(length, f"fear {name}") if equals else KINDS[name].usual_us
    if us <= 0:
        raise invalid_value(f"fear {name}", length, "a length above 0")
    if "/" in text and often not in OFTEN:
        raise invalid_value("fear", text, f"how often after the /: {', '.join(OFTEN)}")
    return FaultProfile(name, us, OFTEN.get(often, 0.0))


def default_fault_profiles(
    regions: bool, places: bool = False, sizes: Collection[int] = ()
) -> list[FaultProfile]:
    """Where nobody names any: a cut, a crash, a pause. Of clusters that differ in their `places` or
    `sizes` what these are for: the loss of a region, of two machines, of one."""
    if places and regions:
        return [parse_fault_profile("region-crash")]
    if len(sizes) > 1:
        return [
            parse_fault_profile("two-crashes" if min(sizes) > 1 and max(sizes) > 4 else "crash")
        ]
    return [
        parse_fault_profile(one)
        for one in ("region-cut" if regions else "leader-cut", "crash", "pause")
    ]


def apply_fault_profiles(raw: Raw, fears: Sequence[FaultProfile]) -> Raw:
    """The scenario in which all of them come, in that order, in place of its own faults."""
    out = {name: value for name, value in raw.items() if name not in ("duration", "duration_us")}
    at, faults = FIRST_US, []
    for fear in fears:
        if fault := KINDS[fear.name].fault(fear.us):
            faults.append({"at_us": at, "for_us": fear.us, **fault})
            at += faults[-1]["for_us"] + REST_US
        else:
            out |= _with_stalls(out, fear.us)
    return {**out, "faults": faults} if faults else out | {"duration_us": FIRST_US + MINUTE}


def _with_stalls(raw: Raw, us: int) -> Raw:
    """Disks of which some synced writes take that long, and clients that wait for them."""
    disk = raw.get("disk", "ssd")
    usual = msgspec.to_builtins(disk_preset(disk)) if isinstance(disk, str) else disk
    stall = {"shape": "constant", "value_us": us}
    parts = [{"weight": 1 - STALLS, "of": usual}, {"weight": STALLS, "of": stall}]
    load = dict(raw.get("workload", {}))
    if "deadline" not in load:
        load.setdefault("deadline_us", PATIENCE_US)
    return {"disk": {"shape": "mixture", "parts": parts}, "workload": load}
