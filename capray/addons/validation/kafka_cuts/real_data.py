"""The faults and configurations under which a real Kafka cluster was measured.

measurements.toml has the measured values, the method and the known causes of differences.
"""

from collections.abc import Mapping
from types import MappingProxyType
from typing import Any, NamedTuple

from capray.addons.validation.real_measurements import load_measurements

AT_S = 10
NOTHING: Mapping[str, Any] = MappingProxyType({})
MEASUREMENTS = load_measurements("capray.addons.validation.kafka_cuts")
MEASURES = MEASUREMENTS.titles
Range = tuple[float, float, float]  # The median, the minimum and the maximum.


class FaultCase(NamedTuple):
    """A fault schedule under which the real Kafka cluster was measured.

    Each entry of `faults` holds a start in seconds after AT_S, a duration in seconds and the
    fault's fields. Clients write for `run_s` seconds. `description` is part of the trials' label.
    """

    description: str
    run_s: int
    faults: tuple[tuple[float, float, dict[str, Any]], ...]
    nodes: int = 3
    settings: Mapping[str, Any] = NOTHING
    sides: tuple[int, int] = (0, 1)  # The nodes beside which the clients `min` and `maj` run.


def _cut(lasts: float, shape: str) -> tuple[tuple[float, float, dict[str, Any]], ...]:
    return ((0, lasts, {"shape": shape}),)


def _crash(lasts: float, kind: str) -> tuple[tuple[float, float, dict[str, Any]], ...]:
    return ((0, lasts, {"kind": kind, "nodes": [0]}),)


LEADS = {"active_controller": 0}  # The topic partition's leader is also the active controller.
APART: dict[str, Any] = {"nodes": 6, "settings": {"controllers": [3, 4, 5]}}
LAG: dict[str, Any] = {
    "nodes": 6,
    "settings": {"controllers": [3, 4, 5], "replica_lag_time_max": "10s"},
}
ALONE = "0|1|2|3|4"
BOTH: dict[str, Any] = {"nodes": 5, "settings": {"active_controller": 1}, "sides": (0, 2)}
OTHER: dict[str, Any] = {"nodes": 5, "settings": {"active_controller": 4}, "sides": (0, 1)}
LAST = (
    (0, 22, {"shape": "unplug", "nodes": [1, 2]}),
    (22, 28.2, {"shape": "unplug", "nodes": [0]}),
)
EVENTS = {
    "follower_60": FaultCase("a follower cut off, 60 s", 95, _cut(60, "1|0,2"), sides=(1, 0)),
    "kill_10": FaultCase("leader killed, 10 s", 40, _crash(10, "crash-process")),
    "kill_10_controller": FaultCase(
        "leader killed that is the active controller, 10 s",
        40,
        _crash(10, "crash-process"),
        settings=LEADS,
    ),
    "leader_10": FaultCase("leader cut off, 10 s", 45, _cut(10, "0|1,2")),
    "leader_30": FaultCase("leader cut off, 30 s", 65, _cut(30, "0|1,2")),
    "leader_30_controller": FaultCase(
        "leader and active controller in one cut off, 30 s", 65, _cut(30, "0|1,2"), settings=LEADS
    ),
    "leader_60": FaultCase("leader cut off, 60 s", 105, _cut(60, "0|1,2")),
    "leader_60_controller": FaultCase(
        "leader and active controller in one cut off, 60 s", 105, _cut(60, "0|1,2"), settings=LEADS
    ),
    "leader_150": FaultCase("leader cut off, 150 s", 205, _cut(150, "0|1,2")),
    "unplug_30": FaultCase("leader's machine gone, 30 s", 65, _crash(30, "crash-host")),
    "leader_30_apart": FaultCase(
        "leader cut off, 30 s, separate controllers", 65, _cut(30, "0|1,2,3,4,5"), **APART
    ),
    "leader_30_lag10_apart": FaultCase(
        "leader cut off, 30 s, separate controllers, lag 10 s", 65, _cut(30, "0|1,2,3,4,5"), **LAG
    ),
    "link1_30_lag10": FaultCase(
        "link to one follower cut, 30 s, lag 10 s", 55, _cut(30, "0-1"), **LAG
    ),
    "link1_60_lag10": FaultCase(
        "link to one follower cut, 60 s, lag 10 s", 85, _cut(59.6, "0-1"), **LAG
    ),
    "links_30_lag10": FaultCase(
        "links to both cut, 30 s, lag 10 s", 55, _cut(27.8, "0-1, 0-2"), **LAG
    ),
    "links_60": FaultCase("links to both followers cut, 60 s", 90, _cut(60, "0-1, 0-2"), **APART),
    "links_60_lag10": FaultCase(
        "links to both cut, 60 s, lag 10 s", 90, _cut(60, "0-1, 0-2"), **LAG
    ),
    "last_50": FaultCase("followers gone for 22 s, then the leader for 28 s", 90, LAST, **APART),
    "five_alone_30": FaultCase("every broker alone, 30 s", 65, _cut(30, ALONE), 5, sides=(-1, -1)),
    "five_alone_60": FaultCase("every broker alone, 60 s", 105, _cut(60, ALONE), 5, sides=(-1, -1)),
    "five_two_30_both": FaultCase(
        "leader and a follower, the active controller, cut off, 30 s",
        65,
        _cut(30, "0,1|2,3,4"),
        **BOTH,
    ),
    "five_two_30_other": FaultCase(
        "leader and active controller cut off, 30 s", 65, _cut(30, "0,4|1,2,3"), **OTHER
    ),
    "five_two_60_other": FaultCase(
        "leader and active controller cut off, 60 s", 105, _cut(60, "0,4|1,2,3"), **OTHER
    ),
    "five_client_40": FaultCase(
        "clients cut off, 40 s",
        75,
        ((0, 40, {"shape": "unplug", "nodes": [5]}),),
        5,
        sides=(-1, -1),
    ),
    "five_kill_10": FaultCase(
        "leader killed, 200 writes a second", 45, _crash(10, "crash-process"), 5
    ),
}


class ClientTopicConfig(NamedTuple):
    """The producer and topic settings of one measured Kafka configuration."""

    description: str
    client: Mapping[str, Any] = NOTHING
    topic: Mapping[str, Any] = NOTHING
    flow: bool = False  # Whether the producer sends 200 writes per second without waiting.


TWO = {"min_insync_replicas": 2}
UNCLEAN = {"unclean_leader_election_enable": True}
NOT_IDEMPOTENT = {"enable_idempotence": False}
IMPATIENT = {"request_timeout": "5s", "delivery_timeout": "10s"}
SETTINGS = {
    "acks0": ClientTopicConfig("`acks=0`", {"acks": 0}),
    "acks1": ClientTopicConfig("`acks=1`", {"acks": 1}),
    "acks1_unclean": ClientTopicConfig("`acks=1`, unclean", {"acks": 1}, UNCLEAN),
    "all_mi1": ClientTopicConfig("`all`, min 1"),
    "all_mi1_unclean": ClientTopicConfig("`all`, min 1, unclean", {}, UNCLEAN),
    "all_mi2": ClientTopicConfig("`all`, min 2", {}, TWO),
    "all_mi2_unclean": ClientTopicConfig("`all`, min 2, unclean", {}, {**TWO, **UNCLEAN}),
    "all_mi2_noidem": ClientTopicConfig("`all`, min 2, not idempotent", NOT_IDEMPOTENT, TWO),
    "all_mi2_req5": ClientTopicConfig("`all`, min 2, time-outs 5 and 10 s", IMPATIENT, TWO),
    "all_mi2_flow": ClientTopicConfig("`all`, min 2", {}, TWO, True),
    "all_mi2_noidem_flow": ClientTopicConfig("the same, not idempotent", NOT_IDEMPOTENT, TWO, True),
}


class RealMeasurement(NamedTuple):
    """The measurements of one Kafka configuration under one fault.

    `ranges` maps each metric to the median, minimum and maximum of the real runs.
    """

    event: str
    setting: str
    ranges: dict[str, Range]

    @property
    def name(self) -> str:
        return f"{EVENTS[self.event].description}; {SETTINGS[self.setting].description}"


REAL = tuple(
    RealMeasurement(**measurement.scenario, ranges=measurement.spreads)
    for measurement in MEASUREMENTS.measurements
)
