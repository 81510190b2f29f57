"""The lines that `capray run` prints about a trial's clean stops and rolling restarts."""

from collections.abc import Iterator

from capray.common.theme import format_count, join_names
from capray.explaining.trial.faults import format_seconds, unfinished_restart_outcome
from capray.explaining.trial.headline import Measurement, Pair
from capray.record.record import FaultWindow, NodeStop, Record
from capray.replica import Replica
from capray.scenario.fault_kinds import kind_named
from capray.scenario.scenario import Scenario

MOST_STOPS = 5  # Further stops are only counted.


def list_stop_assumptions(record: Record, scenario: Scenario | None) -> Iterator[Pair]:
    """Yield the rules and the start time that a simulation used for its stops and crashes."""
    if scenario is None or record.real is not None:
        return
    policy, has_stops = scenario.policy_class, any(fault.stops for fault in record.faults)
    has_restart = any(kind_named(it.kind).restarts_from_disk and it.until for it in record.faults)
    if has_stops:
        yield "SIGTERM", _describe_stop_rules(policy)
    if scenario.start_time_us is not None:
        yield (
            "Start",
            f"a server needs {format_seconds(scenario.start_time_us)} to start, as you set",
        )
    elif has_stops or (has_restart and not scenario.scripted):
        yield "Start", _describe_start_time(scenario, record.seed)
    if any(it.what.is_command or it.settings.get("switchover_first") for it in scenario.faults):
        yield "Clients", _describe_clients(scenario)


def _describe_start_time(scenario: Scenario, seed: int) -> str:
    """State the default start time of the trial with this seed."""
    times_us = scenario.start_times_us
    if not any(times_us):
        return (
            "a server is assumed to start in 0 s, for lack of a measurement (start_time changes it)"
        )
    time = format_seconds(scenario.start_after_stop_us(seed))
    source = "as measured on a real server"
    if len(times_us) > 1:
        measured = f"{format_seconds(min(times_us))} to {format_seconds(max(times_us))}"
        source = f"which the seed drew from measured starts of {measured}"
    return f"a server is assumed to start in {time}, {source} (start_time changes it)"


def _describe_clients(scenario: Scenario) -> str:
    """Say which clients a switchover's result holds for, because their reconnection decides it."""
    if scenario.clients:
        libraries = dict.fromkeys(host.library.name for host in scenario.remote_clients)
        return f"remote clients with the library {join_names(list(libraries))}"
    return (
        "one on each node, which follows a new leader as soon as it can. An application that keeps "
        "its connection to the old leader can lose more writes (try [[clients]] in a scenario file)."
    )


def _describe_stop_rules(policy: type[Replica]) -> str:
    if policy.stop_rules:
        return policy.stop_rules
    if policy.on_stop is not Replica.on_stop:
        return "The policy's method on_stop handles the signal."
    return (
        "This policy has no rules of its own, so a server syncs its disk and exits. It counts as "
        "caught up as soon as it runs again."
    )


def list_stop_results(record: Record, measurement: Measurement) -> Iterator[Pair]:
    """Yield the total time of a rolling restart, and each stop's stages."""
    if unfinished := unfinished_restart_outcome(record):
        yield "Restart", unfinished
    elif (total_us := measurement.get("restart_time_us")) is not None:
        yield "Restart", f"{format_seconds(total_us)} in all"
    stops = [(fault, stop) for fault in record.faults for stop in fault.stops or ()]
    for fault, stop in stops[:MOST_STOPS]:
        yield f"Node {stop.node}", _describe_stages(fault, stop)
    if len(stops) > MOST_STOPS:
        yield "", f"and {format_count(len(stops) - MOST_STOPS, 'more stop')}"


def _describe_stages(fault: FaultWindow, stop: NodeStop) -> str:
    """List the stages that a stop reached, with their times since it began."""
    if stop.exited is None:
        return f"stopped at {format_seconds(fault.at)}, but had not exited when the trial ended"
    stages = [("exited", stop.exited), ("accepted clients", stop.port_open)]
    stages.append(("caught up", stop.caught_up))
    reached = [
        f"{name} after {format_seconds(at - fault.at)}" for name, at in stages if at is not None
    ]
    if stop.restarted is not None and stop.caught_up is None:
        reached.append("never caught up" if stop.port_open else "never accepted clients")
    return f"stopped at {format_seconds(fault.at)}, {', '.join(reached)}"
