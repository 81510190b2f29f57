"""Estimate a trial's requests and memory from its scenario, and refuse a trial that cannot fit."""

from math import log

from capray.common.text_files import format_size
from capray.common.this_machine import free_bytes
from capray.errors import InputError
from capray.replica import SECOND
from capray.scenario.scenario import DEFAULT_AFTER_US, Scenario
from capray.simulation.net.settling import LIMIT_US

# These sizes include the memory that the metrics need.
COPY_BYTES = 500
OPERATION_BYTES = 700
LEAST_CHECKED_BYTES = 100_000_000  # For a smaller trial, reading the free memory is not worthwhile.


def estimate_extension_us(scenario: Scenario) -> float:
    """Estimate how many microseconds a trial is extended because its clients rarely send requests.

    After a fault, a trial continues until each client has written again. The last of n clients does
    so after about ln(n) times the mean interval between writes. Half of the requests are assumed to
    be writes.
    """
    rates = [rate for rate in scenario.rates if rate]
    if not (rates and scenario.faults and scenario.runs_until_settled):
        return 0
    wait_us = 2 * log(len(rates)) * SECOND / min(rates)
    return max(0, min(wait_us, LIMIT_US) - DEFAULT_AFTER_US)


def estimate_operations_and_copies(scenario: Scenario) -> tuple[float, float]:
    """Estimate a trial's number of operations, and its number of writes times their replicas."""
    requests = sum(scenario.rates) * (scenario.load_us + estimate_extension_us(scenario)) / SECOND
    copies = len(scenario.placement("k0")) * requests * (1 - scenario.workload.read_share)
    return requests + scenario.final_read_count, copies


def estimate_memory_bytes(scenario: Scenario) -> float:
    """Estimate the memory of a trial's record and metrics."""
    operations, copies = estimate_operations_and_copies(scenario)
    return operations * OPERATION_BYTES + copies * COPY_BYTES


def require_memory_for_trial(scenario: Scenario) -> None:
    """Raise InputError if a trial will need more memory than this machine has free."""
    needed = round(estimate_memory_bytes(scenario))
    if needed >= LEAST_CHECKED_BYTES and needed > (free := free_bytes()):
        raise InputError(
            f"the trial is too large, because its {sum(scenario.rates):g} requests per second need "
            f"roughly {format_size(needed)} of memory, and only {format_size(free)} are free. Use a "
            "lower rate or a shorter trial"
        )
