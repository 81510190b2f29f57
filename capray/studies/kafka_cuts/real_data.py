"""Measurements of a real Kafka cluster under network partitions and crashes.

The module also defines the simulated fault and configuration for each measurement, and explains the
known differences. The measurements were made for capray, with one to four runs per configuration:

- The cluster ran Kafka 4.1.1 in KRaft mode with Kafka's Java client and default settings unless
  stated. The topic had one partition with three replicas.
- Each host was a network namespace on one machine with two cores. A network partition dropped every
  packet and began after 10 s.
- A producer wrote one record, waited for the response, and wrote the next record 200 ms after the
  previous one. In the `flow` configurations, it sent 200 records per second without waiting. A
  consumer polled continuously.
- The clients `out` reached every broker. The clients `min` were on the isolated side, and the
  clients `maj` were on the other side.
"""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import Any, NamedTuple

from capray.plain_tables import table_lines

AT_S = 10
NOTHING: Mapping[str, Any] = MappingProxyType({})
# `acked` and `lost` count writes. The other metrics are in seconds. `new_leader` is measured from
# the start of the fault, and `in_sync` from its end.
MEASURES = {
    "new_leader": "time until a new leader is elected (s)",
    "gap_out": "write outage of a client that reaches all brokers (s)",
    "gap_min": "write outage on the minority side (s)",
    "gap_maj": "write outage on the majority side (s)",
    "acked": "acknowledged writes",
    "lost": "lost acknowledged writes",
    "news_out": "longest stall of a consumer that reaches all brokers (s)",
    "news_min": "longest stall of a consumer on the minority side (s)",
    "in_sync": "time until all replicas are in sync again (s)",
}
Range = tuple[float, float, float]  # The median, the minimum and the maximum.


class FaultCase(NamedTuple):
    """A fault schedule under which the real Kafka cluster was measured.

    Each entry of `faults` holds a start in seconds after AT_S, a duration in seconds and the
    fault's fields. Clients write for `run_s` seconds. `says` is part of the trials' label.
    """

    says: str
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

    says: str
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
        return f"{EVENTS[self.event].says}; {SETTINGS[self.setting].says}"


def _range(text: str) -> Range:
    median, *ends = map(float, text.split())
    least, most = ends or (median, median)
    return median, least, most


def _read(table: str) -> tuple[RealMeasurement, ...]:
    measurements = []
    for event, setting, *cells in table_lines(table):
        ranges = {name: _range(cell) for name, cell in zip(MEASURES, cells) if cell != "-"}
        measurements.append(RealMeasurement(event, setting, ranges))
    return tuple(measurements)


# The columns are the fault, the configuration and then the MEASURES in their order.
REAL = _read(
    """
follower_60 | acks0 | - | 0.3 | 85.2 | - | 952 | 426 | - | - | 3.3 3.2 3.4
follower_60 | acks1 | - | 0.2 | 60.6 60.3 61 | 0.3 | 1126.5 1125 1128 | 0 | 8.8 8.4 9.2 | 61.2 60.6 61.7 | 3.3 3.3 3.4
follower_60 | all_mi2 | - | 8.9 8.5 9.3 | 60.3 | 8.9 8.5 9.3 | 1042 1038 1046 | 0 | 9.3 | - | 3.3 3.3 3.4
kill_10 | acks0 | 8.2 7.9 9.1 | 8.9 8.6 10 | 8.9 8.9 9.7 | - | 319.5 310 321 | 2 | - | - | 5 4.1 9.8
kill_10 | acks1 | 8.2 7.9 9.1 | 8.9 8.7 9.6 | 8.9 8.9 9.6 | 9 8.7 9.8 | 470.5 461 478 | 0 | 9.2 8.9 9.8 | 9.2 8.9 10 | 5 4.2 9.8
kill_10 | all_mi2 | 8.2 7.9 9.1 | 9 8.8 10 | 8.9 8.7 10.1 | 8.8 8.7 9.7 | 465.5 432 477 | 0 | 9 8.9 10.3 | - | 5 4.2 9.8
kill_10_controller | acks0 | 11.7 11 12.3 | 12.6 11.9 13.2 | 12.3 11.7 13 | - | 284.5 278 291 | 2 | - | - | 5.3 4.6 6.1
kill_10_controller | acks1 | 11.7 11 12.3 | 12.4 11.9 12.9 | 12.4 11.9 13 | 12.4 11.9 12.9 | 421.5 414 429 | 0 | 12.3 11.8 12.8 | 12.4 11.9 12.9 | 5.3 4.6 6.1
kill_10_controller | all_mi2 | 11.7 11 12.3 | 12.6 11.9 13.2 | 12.7 12 13.3 | 12.3 11.7 13 | 420 410 430 | 0 | 12.4 11.9 13 | - | 5.3 4.6 6.1
leader_10 | acks0 | 8.3 7.6 9.4 | 11.2 10.6 12.6 | 11.4 10.6 12.8 | - | 452 | 111 104 125 | - | - | 2.5 1.3 2.9
leader_10 | acks1 | 8.3 7.6 9.4 | 11.2 10.4 12.6 | 11.1 10.4 12.6 | 13.7 13.6 13.7 | 611 611 612 | 109 102 124 | 11.1 10.3 12.5 | 11.1 10.3 12.5 | 2.4 1.3 2.9
leader_10 | all_mi2 | 8.3 7.6 9.4 | 11.1 10.4 12.6 | 11.1 10.4 12.5 | 14 14 14.1 | 501 485 510 | 0 | 11.1 10.3 12.5 | - | 2.5 1.3 2.8
leader_30 | acks0 | 8.9 7.8 9.4 | 32.2 30.8 35.2 | 32.2 30.8 35.2 | - | 652 | 322 306 350 | - | - | 4.2 1.9 5
leader_30 | acks1 | 8.9 7.8 9.4 | 32.1 31 35 | 32.1 31 35 | 30.2 | 828 | 318 306 348 | 31.9 30.8 34.9 | 31.9 30.8 34.9 | 4.3 2 5
leader_30 | all_mi2 | 8.9 7.8 9.4 | 30.3 30.2 32 | 30.2 30.2 34.9 | 30.2 30.2 35 | 521 478 530 | 0 | 32 30.9 34.9 | - | 4.3 2 5
leader_30_controller | acks0 | 12.1 11 12.8 | 35 34.8 35.4 | 35 34.8 35.4 | - | 652 | 348 346 352 | - | - | 4.4 4.2 5.1
leader_30_controller | acks1 | 12.1 11 12.8 | 34.8 34.6 35.2 | 34.8 34.6 35.2 | 30.2 | 828 827 829 | 346 344 350 | 34.7 34.5 35.1 | 34.7 34.5 35.1 | 4.4 4.3 5.1
leader_30_controller | all_mi2 | 12.1 11 12.8 | 30.3 30.2 34.5 | 34.4 30.3 35.1 | 30.2 30.2 30.3 | 506 485 528 | 0 | 34.7 34.4 35.1 | - | 4.4 4.3 5.1
leader_60 | acks0 | 8.6 8.5 9.6 | 64.6 61 71.4 | 64.6 61.2 71.4 | - | 1052 | 644 609 712 | - | - | 4.2 4 11
leader_60 | acks1 | 8.6 8.5 9.6 | 64.4 61.1 71.3 | 64.5 61 71.2 | 30.2 30.2 60.2 | 1427 1279 1429 | 642 608 710 | 64.3 60.9 71.1 | 64.3 60.9 71.1 | 4.3 4.1 11.1
leader_60 | all_mi1 | 8 7 8.8 | 30.3 30.2 61.7 | - | 30.2 30.2 30.3 | 672 546 704 | 0 | 64.5 61.7 68.1 | - | 5.2 1.7 8.1
leader_60 | all_mi2 | 8.6 8.5 9.6 | 60.3 30.2 60.4 | 60.4 60.3 60.5 | 30.2 30.2 60.2 | 828 678 977 | 0 | 64.3 61 71.1 | - | 4.3 4.1 11.1
leader_60 | all_mi2_noidem | 8 7 8.8 | 30.4 30.2 60.3 | - | 30.3 30.2 30.4 | 644 522 703 | 0 | - | - | 5.2 1.7 8.1
leader_60 | all_mi2_req5 | 8 7 8.8 | 15.3 15.3 15.4 | - | 20.2 20.2 20.3 | 805 794 828 | 0 | 64.4 61.8 68.3 | - | 5.2 1.7 8.1
leader_60_controller | acks0 | 11.5 11 12 | 64.1 60.4 67.8 | 64.2 60.6 67.8 | - | 1052 | 639.5 603 676 | - | - | 4.8 2 7.5
leader_60_controller | acks1 | 11.5 11 12 | 64 60.4 67.6 | 64 60.4 67.6 | 30.2 30.2 30.3 | 1428.5 1428 1429 | 638 602 674 | 63.9 60.3 67.5 | 63.9 60.2 67.5 | 4.8 2.1 7.6
leader_60_controller | all_mi2 | 11.5 11 12 | 60.3 60.3 60.4 | 60.3 60.3 60.4 | 30.2 30.2 30.3 | 829 | 0 | 63.9 60.3 67.5 | - | 4.8 2.1 7.6
leader_150 | acks1 | 9.4 | 154.1 | 154.1 | 30.2 | 2929 | 1538 | 153.9 | 153.9 | 3.9
leader_150 | all_mi2 | 9.4 | 60.3 | 151 | 60.2 | 1726 | 0 | 153.8 | - | 3.9
leader_150 | all_mi2_req5 | 9.4 | 15.3 | 153.8 | - | 1209 | 0 | 153.8 | - | 3.9
unplug_30 | acks0 | 8.2 7.7 9 | 53.6 53.4 53.6 | 53.7 53.6 53.8 | - | 652 | 534 533 535 | - | - | 5.2 3.6 6.5
unplug_30 | acks1 | 8.2 7.7 9 | 30.3 30.2 53.6 | 30.2 30.2 30.3 | 30.3 30.2 30.3 | 528 413 531 | 0 | 30.2 | 30.2 | 5.2 3.6 6.5
unplug_30 | all_mi2 | 8.2 7.7 9 | 30.3 30.2 53.6 | 30.3 30.2 30.3 | 30.3 30.3 30.4 | 526 413 529 | 0 | 30.2 30.1 30.2 | - | 5.2 3.6 6.5
leader_30_apart | acks1 | 8.9 | 32.4 | 32.5 | 30.3 | 829 | 322 | 32.3 | 32.3 | 2
leader_30_apart | all_mi2 | 8.9 | 32.2 | 32.4 | 30.3 | 509 | 0 | 32.2 | - | 2.1
leader_30_lag10_apart | acks1 | 9.1 | 31.7 | 31.8 | 30.3 | 699 | 283 | 31.6 | 31.7 | 8.3
leader_30_lag10_apart | all_mi2 | 9.1 | 30.2 | 31.7 | 30.3 | 441 | 0 | 31.6 | - | 8.3
link1_30_lag10 | acks1 | - | 0.2 | - | - | 276 | 0 | 13.6 | - | 23.3
link1_30_lag10 | all_mi1 | - | 13.5 | - | - | 211 | 0 | 13.5 | - | 23.3
link1_30_lag10 | all_mi2 | - | 13.4 | - | - | 210 | 0 | 13.4 | - | 23.3
link1_60_lag10 | acks1 | - | 0.4 0.3 0.4 | - | - | 426 | 0 | 12.5 11 12.9 | - | 1 0.5 1.5
link1_60_lag10 | all_mi1 | - | 12.4 11.1 12.8 | - | - | 366 364 371 | 0 | 12.4 11.1 12.8 | - | 1 0.5 1.5
link1_60_lag10 | all_mi2 | - | 12.4 11.1 12.7 | - | - | 366 363 371 | 0 | 12.4 11.1 12.7 | - | 1 0.5 1.5
links_30_lag10 | acks1 | - | 0.3 | - | - | 276 | 0 | 11.9 | - | 3.2
links_30_lag10 | all_mi1 | - | 11.7 | - | - | 217 | 0 | 11.8 | - | 3.2
links_30_lag10 | all_mi2 | - | 28.4 | - | - | 134 | 0 | 28.5 | - | 3.2
links_60 | acks0 | - | 0.2 0.2 0.4 | - | - | 451 | 0 | - | - | 1.1 1 1.5
links_60 | acks1 | - | 0.3 0.3 0.4 | - | - | 451 | 0 | 43.4 38 44.5 | - | 1.1 1 1.4
links_60 | all_mi1 | - | 43.4 37.9 44.3 | - | - | 236 231 263 | 0 | 43.4 37.9 44.3 | - | 1.1 1 1.5
links_60 | all_mi2 | - | 61.9 60.9 62 | - | - | 143 143 148 | 0 | 61 60.8 61.2 | - | 1.1 1 1.3
links_60_lag10 | acks0 | - | 0.3 0.3 0.4 | - | - | 451 | 0 | - | - | 2 1.9 4.7
links_60_lag10 | acks1 | - | 0.4 0.3 0.5 | - | - | 450 448 451 | 0 | 13.8 12.4 14.2 | - | 2 1.9 4.7
links_60_lag10 | all_mi1 | - | 13.8 12.4 14.1 | - | - | 384 382 387 | 0 | 13.8 12.4 14.1 | - | 2 1.9 4.7
links_60_lag10 | all_mi2 | - | 61.9 61.7 62 | - | - | 143 142 144 | 0 | 61.1 61.1 61.2 | - | 2 1.9 4.7
last_50 | acks1 | 51.7 51.4 53.9 | 30.3 30.3 32 | - | - | 302 292 302 | 0 | 30.3 30.3 32 | - | 2.2 1.9 4.1
last_50 | acks1_unclean | 31.1 30.3 31.2 | 52.3 52.2 52.3 | - | - | 301 300 302 | 110 | 30.2 30.2 30.4 | - | 1.6 1.5 4.1
last_50 | all_mi1 | 51.7 51.4 53.9 | 30.3 30.3 55.4 | - | - | 255 131 260 | 0 | 30.3 30.3 55.4 | - | 2.3 2 4.1
last_50 | all_mi1_unclean | 31.1 30.3 31.2 | 52.6 52.5 52.7 | - | - | 255 254 258 | 67 63 68 | 30.5 30.5 30.6 | - | 1.6 1.5 4
last_50 | all_mi2 | 31.1 30.3 31.2 | 47.7 39.9 57 | - | - | 214 166 253 | 0 | 52.6 52.1 57 | - | 1.6 1.5 3.9
last_50 | all_mi2_unclean | 31.1 30.3 31.2 | 49.8 40 57.1 | - | - | 203 167 251 | 0 | - | - | 1.6 1.5 4
five_alone_30 | acks1 | - | 0.3 0.3 0.4 | 0.3 0.3 0.4 | 0.3 0.3 0.4 | 978 972 978 | 0 | 33.6 31 39.4 | 33.6 31 39.4 | 26.2 23.2 29.2
five_alone_30 | all_mi2 | - | 33.7 31.1 53.1 | 33.6 31 53.3 | 33.7 31 53.3 | 478 186 494 | 0 | 33.6 31 53.1 | - | 26.2 23.2 29.2
five_alone_60 | acks1 | - | 0.5 0.4 0.5 | 0.3 0.3 0.4 | 0.3 0.3 0.4 | 1577.5 1577 1578 | 0 | 61.1 | 61.1 | 4.3 3.1 5.5
five_alone_60 | all_mi2 | - | 61 61 61.1 | 61.2 61.2 61.3 | 61.2 | 664.5 663 666 | 0 | 61 61 61.1 | - | 4.3 3 5.6
five_two_30_both | acks1 | 11.4 10.6 12 | 37.2 34.5 37.6 | 37.2 34.7 37.6 | 34 30.2 53.9 | 828 711 829 | 369.5 343 411 | 37.1 34.6 37.6 | 37.1 34.6 37.6 | 7.2 4.5 7.6
five_two_30_both | all_mi2 | 11.4 10.6 12 | 34.1 32.8 34.8 | 35.3 33.8 37.5 | 34.8 32.8 55.1 | 457 369 469 | 0 | 37.1 34.5 37.5 | - | 7.1 4.5 7.7
five_two_30_other | acks1 | 12.1 10.9 12.9 | 31.3 31.2 35.6 | 31.4 31.1 35.5 | 31.3 30.2 35.3 | 827 794 829 | 317 309 376 | 31.2 31.2 35.3 | 31.2 31.2 35.3 | 1.3 1.1 4.9
five_two_30_other | all_mi2 | 12.1 10.9 12.9 | 31.2 30.3 35.1 | 30.2 30.2 31.3 | 35.3 30.2 55.1 | 479 357 529 | 0 | 31.2 31.1 35.1 | - | 1.4 1.2 5.1
five_two_60_other | acks1 | 12.2 10.8 12.2 | 63.4 61.2 65.4 | 63.6 61.4 65.4 | 30.2 30.2 60.2 | 1429 1279 1429 | 633 611 652 | 63.5 61.1 65.2 | 63.4 61.1 65.2 | 3.4 2.1 5.1
five_two_60_other | all_mi2 | 12.2 10.8 12.2 | 60.3 30.2 63.4 | 60.5 60.3 61.3 | 30.2 30.2 60.2 | 814 675 979 | 0 | 63.4 61.1 65.1 | - | 3.4 2.1 5.1
five_client_40 | all_mi2_flow | - | - | 41.1 40.3 41.4 | - | 15001 | 0 | - | - | -
five_client_40 | all_mi2_noidem_flow | - | - | 40.7 40.3 41.4 | - | 15001 | 0 | - | - | -
five_kill_10 | all_mi2_flow | 9.1 8.2 9.9 | 9.8 9.1 10.4 | - | - | 6751 4501 9001 | 0 | 9.9 8.6 11.3 | - | 8.1 5.7 10.4
five_kill_10 | all_mi2_noidem_flow | 9.1 8.2 9.9 | 9.6 8.6 10.7 | - | - | 6747 4501 8993 | 0 | 10.1 8.8 11.3 | - | 8.1 5.6 10.5
"""
)
# For each fault, the reason why some real medians lie outside the simulated range.
_KILLED = (
    "With `acks=0`, two real producers each lost a record that was in the connection to the "
    "killed process."
)
_FEW = (
    "The difference is sampling noise, because all configurations share the same one to four "
    "real runs."
)
WHY = {
    **dict.fromkeys(("kill_10", "kill_10_controller"), _KILLED),
    **dict.fromkeys(("leader_60", "leader_150", "leader_30_lag10_apart"), _FEW),
    **dict.fromkeys(("last_50", "five_two_30_both", "five_alone_30", "five_alone_60"), _FEW),
    "links_30_lag10": (
        "The real TCP connection retransmitted 0.6 s after the network partition healed, but "
        "the simulated connection retransmits just before it heals."
    ),
    "five_kill_10": "One of the two real runs wrote at half the rate, and one broker restart took 10 s.",
}
