"""Turn a running trial into the same trial with a shorter network partition.

Two trials that differ only in the duration of their partition are identical until the shorter
partition heals, because no replica or client can see the fault schedule. A copy of the longer trial
can therefore continue as the shorter trial (`ray_actors/jobs/shared_prefix.py`), with the same record as if
the shorter trial had run from its beginning.

`shorten_partition` must update everything that a trial derives from the partition's duration, from
`Scenario.load_us`, or from the times that follow `load_us`.
"""

from heapq import heapify

from msgspec.structs import replace

from capray.scenario.scenario import Scenario
from capray.simulation.events import (
    ARRIVAL,
    FIELD_CLASS,
    FIELD_NODE,
    FIELD_TAG,
    FIELD_TIME,
    FINAL,
    REQUEST,
    Entry,
)
from capray.simulation.trial import Trial


def scenario_key_without_partition_duration(scenario: Scenario) -> tuple[str, int] | None:
    """Return a key that is equal for scenarios that differ only in their partition's duration.

    Two scenarios get the same key only if their workloads also last equally long after the
    partition heals. The result is None unless the scenario's only fault is a partition that begins
    and heals at fixed times.
    """
    if len(scenario.faults) != 1 or scenario.trace_us:  # The digest does not cover `trace_us`.
        return None
    fault = scenario.faults[0]
    if fault.kind != "partition" or fault.event or not fault.for_us:
        return None
    without_duration = replace(scenario, duration_us=0, faults=(replace(fault, for_us=0),))
    key = f"{without_duration.digest()} {scenario.scripted} {scenario.runs_until_settled}"
    return key, scenario.load_us - heal_time_us(scenario)


def heal_time_us(scenario: Scenario) -> int:
    """Return the time at which the only fault of `scenario` ends."""
    return scenario.faults[0].at_us + scenario.faults[0].for_us


def shorten_partition(trial: Trial, shorter: Scenario) -> None:
    """Make `trial` continue with the scenario `shorter`, whose partition heals earlier.

    The two scenarios must differ only in the partition's duration.

    The trial's partition must have begun, and the trial must not have reached the time at which
    the partition of `shorter` heals.
    """
    network = trial.network
    trial.scenario = network.scenario = shorter
    network.timers.cancel("request-status")
    network.settling.schedule_check()
    network.active_faults[0].fault = shorter.faults[0]
    # The later end stays scheduled, because ending a fault twice has no effect.
    network.timers.add(heal_time_us(shorter), "end", 0)
    for node in trial.nodes:
        node.scenario = shorter
        node.load_us = shorter.load_us
    events: list[Entry] = []
    for event in trial.node_events:
        if event[FIELD_CLASS] == REQUEST and event[FIELD_TAG] == FINAL:
            events.append((shorter.final_us, *event[1:]))
        elif (
            event[FIELD_CLASS] == REQUEST
            and event[FIELD_TAG] == ARRIVAL
            and event[FIELD_TIME] >= shorter.load_us
        ):
            trial.nodes[event[FIELD_NODE]].postponed_arrival = event[FIELD_TIME]
        else:
            events.append(event)
    heapify(events)
    trial.node_events[:] = events  # The nodes share this list.
