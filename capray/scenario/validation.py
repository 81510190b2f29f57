"""The limits of a trial, and the checks that a scenario's fields are within range and fit together.

`Scenario.resolved` calls `scenario_problems` after it has loaded presets and files, and raises the
first message as an InputError. The parts of a scenario, such as a fault, check their own fields.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from capray.errors import (
    describe_failed_checks,
    show_us,
)
from capray.replica.messages import Settings
from capray.scenario.fault_triggers import unknown_message_problems
from capray.scenario.faults import Fault
from capray.scenario.transaction_clients import (
    transaction_problems,
)
from capray.scenario.workload import FOR_THE_NAMED

if TYPE_CHECKING:
    from capray.scenario.scenario import Scenario

MAX_NODES = 1000
AT_LEAST_0 = "0 or more microseconds"
# The limit for one trial, which keeps its history in memory. An operation needs about 200 bytes,
# and more while metrics are computed.
MAX_OPERATIONS = 20_000_000
MAX_COPIES = 50_000_000  # The limit for writes times replicas, for the same reason.
MAX_US = 366 * 86_400_000_000  # Even an idle trial has to simulate heartbeats and timers.
CUT_MODES = ("policy", "drop", "deliver", "hold", "tcp")


def scenario_problems(scenario: Scenario, settings: Settings) -> Iterator[str]:
    """Yield an error message for each invalid field of the scenario.

    `settings` are the policy's settings with the user's own durations, which a message must quote.
    """
    nodes, accepted = scenario.nodes, f"a whole number from 1 to {MAX_NODES}"
    yield from describe_failed_checks([("nodes", nodes, 1 <= nodes <= MAX_NODES, accepted)])
    yield from _timing_problems(scenario)
    for group in scenario.clients:
        yield from group.problems(nodes)
    yield from scenario.link_used.problems()
    yield from [f"disk: {problem}" for problem in scenario.storage.problems()]
    yield from scenario.workload.problems()
    yield from _too_long(scenario)
    for fault in scenario.faults:
        yield from fault.problems(nodes, scenario.regions, scenario.hosts)
        yield from fault.what.policy_problems(fault, scenario.policy_class, scenario.policy)
        yield from _outlasts(scenario, fault)
    yield from unknown_message_problems(scenario.faults, scenario.policy, scenario.messages)
    members = (
        "members",
        scenario.members,
        0 <= scenario.members <= nodes,
        f"a number from 0 to {nodes}",
    )
    yield from describe_failed_checks([members])
    setting_problems = settings.problems(nodes)
    # A user's policy may return a string.
    yield from [setting_problems] if isinstance(setting_problems, str) else setting_problems
    yield from transaction_problems(scenario)
    yield from _request_problems(scenario)
    yield from _load_problems(scenario)
    yield from _too_many_copies(scenario)


def _timing_problems(scenario: Scenario) -> list[str]:
    """Return error messages about the transport, the durations and the clocks."""
    nodes, mode, stream = scenario.nodes, scenario.cut_mode, scenario.transport == "tcp"
    bytes_only = f"tcp, because {scenario.policy} needs reliable, ordered delivery"
    whole = "drop, deliver or hold if the transport is datagram"
    each = f"one number for each of the {nodes} nodes"
    offsets, drifts, trace = scenario.clock_offset_us, scenario.clock_drift_ppm, scenario.trace_us
    slow = all(abs(ppm) < 500_000 for ppm in drifts)
    traced = len(trace) in (0, 2) and list(trace) == sorted(trace) and min(trace, default=0) >= 0
    return describe_failed_checks(
        [
            ("cut_mode", mode, mode in CUT_MODES, f"one of {', '.join(CUT_MODES)}"),
            (
                "link.transport",
                "datagram",
                stream or bool(scenario.policy_class.datagrams),
                bytes_only,
            ),
            ("cut_mode", mode, stream or mode != "tcp", whole),
            ("duration_us", scenario.duration_us, scenario.duration_us >= 0, AT_LEAST_0),
            ("quiet_us", scenario.quiet_us, scenario.quiet_us >= 0, AT_LEAST_0),
            ("service_us", scenario.service_us, scenario.service_us >= 0, AT_LEAST_0),
            (
                "start_time_us",
                scenario.start_time_us,
                (scenario.start_time_us or 0) >= 0,
                AT_LEAST_0,
            ),
            ("clock_offset_us", offsets, len(offsets) in (0, nodes), each),
            ("clock_drift_ppm", drifts, len(drifts) in (0, nodes), each),
            ("clock_drift_ppm", drifts, slow, "parts per million between -500000 and 500000"),
            ("trace_us", trace, traced, "a start time and an end time in microseconds"),
        ]
    )


def _load_problems(scenario: Scenario) -> list[str]:
    """Return an error message for each part of the workload that the policy does not
    support.
    """
    load, policy, settings = scenario.workload, scenario.policy_class, scenario.policy_settings
    known, clients = policy.levels(settings), bool(scenario.clients)
    at = ", ".join(known) or "no value, because this policy has no per-request consistency levels"
    asks = ", ".join(scenario.answers) or "only reads and writes"
    needs_support = (
        f"a value only if `clients` support it; those of {scenario.policy} support {asks}"
    )
    beside = "only 0 without `clients`, because the nodes' own clients only read and write"
    adds, lends = ("increment" in scenario.answers, "write-for" in scenario.answers)
    deletes = bool(policy.deletes(settings))
    unable = f"only 0, because {scenario.policy}'s clients cannot delete with these settings"
    reached = not scenario.keeps_logs or load.client_placement == "beside"
    outside = f"only beside; use `clients` to give {scenario.policy} clients outside the partition"
    logs = f"only 0, because {scenario.policy}'s clients can only append to a log and poll it"
    checks = [
        *[("levels", level, level in known, at) for level, _ in load.levels],
        ("update_share", load.update_share, not (scenario.keeps_logs and load.update_share), logs),
        ("update_share", load.update_share, clients or not load.update_share, beside),
        ("increments", load.increments, adds and clients or not load.increments, needs_support),
        ("ttl_us", load.ttl_us, lends and clients or not load.ttl_us, needs_support),
        ("delete_share", load.delete_share, deletes or not load.delete_share, unable),
        ("client_placement", load.client_placement, reached, outside),
    ]
    return describe_failed_checks(checks, "workload.")


def _outlasts(scenario: Scenario, fault: Fault) -> list[str]:
    """Return an error message if `fault` does not end before the workload does."""
    ends = fault.at_us + fault.for_us <= scenario.load_us and fault.at_us < scenario.load_us
    lasts = f"at {show_us(fault.at_us)} + for {show_us(fault.for_us)}"
    accepts = (
        f"a fault that ends within the trial, but {lasts} is after {show_us(scenario.load_us)}"
    )
    return describe_failed_checks([("for", show_us(fault.for_us), ends, accepts)])


def _request_problems(scenario: Scenario) -> Iterator[str]:
    """Yield an error message for each mistake in the scheduled requests."""
    policy, settings = scenario.policy_class, scenario.policy_settings
    deletes = policy.deletes(settings)
    known = (*scenario.answers, *([deletes] if deletes in ("delete", "remove") else ()))
    named = "read or write, because other operations need a remote client from `clients`"
    soon = f"a time up to {show_us(scenario.load_us)}, when clients stop sending requests"
    for request in scenario.requests:
        yield from request.problems(scenario.hosts, known, policy.levels(settings))
        is_allowed = request.node >= scenario.nodes or request.f not in FOR_THE_NAMED
        checks = [
            ("f", request.f, is_allowed, named),
            ("at", show_us(request.at_us), request.at_us <= scenario.load_us, soon),
        ]
        yield from describe_failed_checks(checks, "request.")


def _too_long(scenario: Scenario) -> list[str]:
    """Return an error message if the trial exceeds the limit on its duration or its
    operations.
    """
    rate = sum(scenario.rates)
    most = min(MAX_US, int(MAX_OPERATIONS * 1_000_000 / rate)) if rate else MAX_US
    load = f"{scenario.nodes} nodes x {scenario.workload.rate:g} per second"
    accepts = f"at most {show_us(most)} (366 days, or {MAX_OPERATIONS:,} operations: {load})"
    ends = scenario.load_us + scenario.quiet_us <= most
    deadline_us = scenario.workload.deadline_us
    waits = "at most 366 days, because the trial ends one client timeout after its final reads"
    return describe_failed_checks(
        [
            ("duration", show_us(scenario.load_us), ends, accepts),
            ("workload.deadline", show_us(deadline_us), deadline_us <= MAX_US, waits),
        ]
    )


def _too_many_copies(scenario: Scenario) -> list[str]:
    """Return an error message if the trial's replicated writes would use too much memory."""
    copies = len(scenario.policy_class.placement("k0", scenario.nodes, scenario.policy_settings))
    written = copies * sum(scenario.rates) * (1 - scenario.workload.read_share)
    most = int(MAX_COPIES * 1_000_000 / written) if written else MAX_US
    all_of_it = (
        f"{scenario.nodes} nodes x {scenario.workload.rate:g} per second x {copies} replicas"
    )
    accepts = f"at most {show_us(most)} ({MAX_COPIES:,} replicated writes: {all_of_it})"
    return describe_failed_checks(
        [("duration", show_us(scenario.load_us), scenario.load_us <= most, accepts)]
    )
