"""Apply the last options of `capray run`, and start one trial, several or the table of faults."""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from capray.choose.constraints import parse_constraint
from capray.commands import run
from capray.commands.support.trial_options import FaultOptions, NamedTrial, require_parent_option
from capray.configs.requirements import accept_unmodelled_keys
from capray.errors import duration_us, refused_because
from capray.scenario.faults import FIELD_DURATIONS


def continue_after_faults(trial: NamedTrial, after: str) -> NamedTrial:
    """Return the trial with clients that stop the duration `after` after the last fault has ended.

    Raises InputError if the trial has no fault or is a story.
    """
    after_us, scenario = duration_us(after, "after"), trial.scenario
    if trial.story is not None:
        raise refused_because("after", after, "a story's steps decide when it ends")
    if not scenario.faults:
        raise refused_because("after", after, "the trial has no fault that begins and ends")
    end_us = max(fault.at_us + fault.for_us for fault in scenario.faults) + after_us
    scenario = replace(scenario, duration_us=max(1, end_us)).resolved()  # 0 means the default.
    return replace(trial, scenario=scenario)


def accept_unmodelled_risks(trial: NamedTrial, keys: list[str]) -> NamedTrial:
    """Return the trial with the keys and risks of `--accept-unmodelled` accepted."""
    given = {"accept-unmodelled": " ".join(keys) or None}
    require_parent_option("--config FILE", trial.config, **given)
    return replace(trial, config=trial.config and accept_unmodelled_keys(trial.config, keys))


def start_run(
    request: run.RunRequest,
    trial: NamedTrial,
    require: list[str],
    cut: FaultOptions,
    seeds: int | None,
    trial_with: Callable[[int], NamedTrial],
) -> None:
    """Run one trial, `seeds` trials, or the usual faults if `--config` was given without a fault.

    `trial_with` applies the command's options again with another seed.
    """
    request = replace(request, story=trial.story, told_from=trial.told_from, config=trial.config)
    custom = None if request.measures else ()  # Custom metrics are checked after the trial.
    request = replace(request, constraints=tuple(parse_constraint(it, custom) for it in require))
    if trial.config is not None:
        if cut.shape is None and not (cut.fears or trial.scenario.faults or trial.story):
            if seeds is not None:
                reason = "the table of --config chooses its own seeds. Add --fault or --partition"
                raise refused_because("seeds", seeds, reason)
            from capray.commands.config_table import run_fault_table

            run_fault_table(request, trial.config, trial.raw)
            return
        from capray.commands.support.config_options import note_config

        note_config(trial.config)
    if seeds is None:
        run.run_one(request)
        return
    from capray.commands.run_seeds import run_seeds

    is_sampled = cut.lasts in FIELD_DURATIONS
    run_seeds(request, seeds, lambda seed: (trial_with(seed) if is_sampled else trial).scenario)
