"""Write the error message for a trial that is too large, in terms of the sweep's options.

A sweep's user chooses how long the partition lasts. In a scenario, however, `duration` is the
length of the whole trial, so the scenario's own error message would be misleading.
"""

from collections.abc import Iterable

from capray.errors import UNITS_US, can_recommend, invalid_value, show_us
from capray.scenario.faults import FIELD_DURATIONS
from capray.scenario.validation import MAX_US, LengthProblem, suggest_total_rate

SECOND = UNITS_US["s"]


def describe_oversized_trial(
    problem: LengthProblem, duration: str, partition_us: int, axes: Iterable[str]
) -> str:
    """Return an error message that says why a sweep's trial is too large, and how to shrink it.

    `duration` is the partition's duration as the user typed it, and `axes` names the sweep's
    additional axes.
    """
    scenario = problem.scenario
    longest_us = MAX_US - scenario.quiet_us
    excess_us = scenario.load_us - min(scenario.longest_load_us, longest_us)
    allowed_us = (partition_us - excess_us) // SECOND * SECOND
    remedies = []
    if scenario.load_us <= longest_us:
        if any(axis.rpartition(".")[2] in ("rate", "total_rate") for axis in axes):
            remedies.append("lower rates in the grid")
        elif can_recommend("--total-rate"):
            rate = suggest_total_rate(scenario)
            remedies.append(f"--total-rate {rate}" if rate else "a lower --total-rate")
    if allowed_us > 0 and duration not in FIELD_DURATIONS:
        accepts = f"at most {show_us(allowed_us)}, because {problem.reason}"
        accepts += "".join(f". For a longer partition, use {it}" for it in remedies)
        return str(invalid_value("durations", duration, accepts))
    remedy = " or ".join([*remedies, "a shorter trial"])
    if scenario.load_us <= longest_us and can_recommend("--nodes"):
        remedy = ", ".join([*remedies, "fewer nodes or a shorter trial"])
    return f"the trial is too large, because {problem.reason}. Use {remedy}"
