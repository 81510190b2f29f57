"""Match the trials of experiments/validation/real_servers.py with the real runs that they repeat."""

from collections.abc import Sequence
from decimal import Decimal

from msgspec.structs import replace

from capray.addons.validation.real_comparison import is_measured_scenario
from capray.addons.validation.real_server_runs.data import Spread, index_measurements
from capray.addons.validation.real_server_runs.metrics import COLUMNS
from capray.addons.validation.real_server_runs.report import answer_of
from capray.addons.validation.real_server_runs.systems import MEASURED, WARM_UP
from capray.common.plain_data import Row
from capray.errors import duration_us, invalid_value, show_us
from capray.replica import SECOND
from capray.scenario.faults import FIELD_DURATIONS
from capray.sweep.grid import Sweep, build_trial_scenario, points
from capray.sweep.study_framework.measured_vs_published import Answer, group_by

# A real partition lasted LIFTING_US longer than its nominal duration D. The command that started it
# returned about 1 ms after it took effect, and D was counted from then. The command that healed it
# took effect 4 to 6 ms after it started. That command returned another 3 to 35 ms later, when the
# kernel's RCU readers had finished. The measurement script counted recovery times from that return,
# t_heal, which COUNTED_LATE_US corrects for. In index.json, t_heal - t_cut - D ranges from 8.8 to
# 40.6 ms, in clusters 10 ms apart, with a median of 19.2 ms.
#
# These delays were measured with nftables on Linux 6.18 and a probe every 0.5 ms, on an idle
# machine and in ten runs on a loaded machine with five servers and their clients (medians 1.4 and
# 5.1 ms, maxima 11 and 13 ms).
#
# The exact duration decides which connection attempts succeed, because they start whole seconds
# after the partition begins. etcd's follower_cut is the most sensitive case. Its members make their
# third attempt after 9 s and send the second SYN at 9.97 to 10.03 s, all on the same kernel timer
# tick, which comes every 32 ms. Two real partitions of 10.0044 and 10.0060 s had SYNs at 10.0046
# and 10.0306 s, and their leaders were deposed at once. A partition of 10.0045 s had SYNs at
# 10.0039 s, and its leader was deposed by the next attempts, 1 s later. In the simulation, 21 of 60
# leaders are deposed at once.
#
# For other durations, both agree on when the leader is deposed after the heal:
# - 9.9 s: real 0.08, 0.11 and 0.13 s, simulated 0.07 to 0.14 s in 16 of 16 trials.
# - 10.1 s: real 0.90 s, simulated 0.86 to 0.93 s.
# - 1 s: real 0.48 to 0.49 s in 3 of 4 runs, simulated 0.47 to 0.54 s in 9 of 12 trials.
LIFTING_US = 5_500


def pad_partition_duration(duration: str) -> str:
    """Return the requested partition duration plus the time that lifting a real partition took.

    The name of a distribution of durations is returned unchanged. Raise InputError for an invalid
    duration or a duration of 0.
    """
    if duration in FIELD_DURATIONS:
        return duration
    us = duration_us(duration, "durations")
    if not us:
        accepted = "a duration above 0, because all metrics of this study describe a partition"
        raise invalid_value("durations", duration, accepted)
    return f"{Decimal(us + LIFTING_US) / SECOND}s"  # Decimal keeps the text exact and readable.


def comparable_measurements(sweep: Sweep) -> dict[tuple[str, str], dict[str, Spread]]:
    """Return the real measurements that the sweep repeats, by (label, duration) and metric.

    The setting from `warm_up_read_timeouts` is a result of the model, and changes when the model is
    corrected. The scenario is therefore identified without that setting, unless `--set` gave it.
    """
    spreads = {}
    for point in points(sweep):
        variant = point.variant
        pair = variant.about["system"], variant.about["variant"]
        if pair not in MEASURED:
            continue
        derived = {WARM_UP} - set(variant.about.get("given", ()))
        settings = {name: x for name, x in variant.settings.items() if name not in derived}
        chosen = replace(point, variant=replace(variant, settings=settings))
        trial = {"scenario": build_trial_scenario(sweep, chosen, 0).digest()}
        if is_measured_scenario(index_measurements()[pair].digests, [trial]):
            spreads[variant.label, unpad_partition_duration(point.duration)] = MEASURED[pair]
    return spreads


def answers(sweep: Sweep, rows: Sequence[Row]) -> list[Answer]:
    """Return an answer for each metric of each system, variant and partition duration."""
    measured, about = (
        comparable_measurements(sweep),
        {variant.label: variant.about for variant in sweep.variants},
    )
    groups = group_by(
        rows, lambda row: (str(row["label"]), unpad_partition_duration(row["duration"]))
    )
    return [
        answer_of(about[label], cut, measure, group, measured.get((label, cut), {}).get(measure))
        for (label, cut), group in groups.items()
        for measure in COLUMNS
    ]


def unpad_partition_duration(lasts: str) -> str:
    """Return the requested partition duration, by undoing `pad_partition_duration`."""
    return lasts if lasts in FIELD_DURATIONS else show_us(duration_us(lasts) - LIFTING_US)
