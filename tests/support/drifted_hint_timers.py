"""Measure the time to converge of real Cassandra servers whose two timers for hints drift apart.

A server needs a long uptime for that, so each node here flushes its hints slightly less often than it
delivers them. The gap between the timers then takes every value within one trial of eight partitions.
A second cluster with the usual timers is the control. This prints the table in docs/cassandra.md, and
takes about 12 minutes as root on an idle machine:

    PYTHONPATH=tests python -m support.drifted_hint_timers DIRECTORY
"""

import json
import sys
from statistics import median

from msgspec.structs import replace

import capray
from capray.addons.databases.cassandra.real_server import Cassandra
from capray.ray_actors.engines.engine import EngineConfig

PARTITIONS, PARTITION_S = 8, 20
PERIOD_S = 63  # This is no multiple of the timers' period, so each heal meets another phase.
SEEDS = 16
FAULTS = [
    {"shape": "isolate", "at": f"{5 + PERIOD_S * number}s", "for": f"{PARTITION_S}s"}
    for number in range(PARTITIONS)
]
SWEEP = capray.Sweep(
    variants=[
        capray.Variant(
            label=label, policy="cassandra", settings={"hint_timers_drift": drifts}, shape="none"
        )
        for label, drifts in (("Drifted apart", True), ("As on a new server", False))
    ],
    nodes=[3],
    durations=[f"{PERIOD_S * PARTITIONS - 5}s"],
    at="5s",
    after="5s",
    seeds=1,
    base={"faults": FAULTS},
)


class DriftingCassandra(Cassandra):
    """A server whose timers drift apart by 3% to 5% if `hint_timers_drift` is set."""

    def files(self):
        files = super().files()
        if self.settings.hint_timers_drift:
            options = json.loads(files["conf/cassandra.yaml"])
            options["hints_flush_period"] = f"{10_300 + 100 * self.node}ms"
            files["conf/cassandra.yaml"] = json.dumps(options)
        return files


def times_to_converge(record):
    """Yield the seconds after each partition, as if the trial had ended before the next one."""
    ends = [fault.at for fault in record.faults[1:]] + [record.end]
    for count, end in enumerate(ends, 1):
        part = replace(
            record,
            faults=record.faults[:count],
            history=[op for op in record.history if op.invoke < end],
            versions=[version for version in record.versions if version.at < end],
            end=end,
        )
        yield capray.measure(part)["convergence_us"] / 1e6


def describe(results, label):
    keys = results.frame().filter(label=label)["key"]
    times = [time for key in keys for time in times_to_converge(results.record(key))]
    return f"{median(times):.0f} | {min(times):.0f} to {max(times):.0f}"


def main(directory):
    database = "support.drifted_hint_timers:DriftingCassandra"
    engine = EngineConfig(engine="real", databases=(database,), fleets=2)
    real = capray.run_sweep(SWEEP, f"{directory}/real", engine)
    simulated = capray.run_sweep(replace(SWEEP, seeds=SEEDS), f"{directory}/simulated", "local")
    if real.frame()["machine_busy"].any():
        print("The machine was too busy for the real servers.")
    for variant in SWEEP.variants:
        cells = (describe(results, variant.label) for results in (real, simulated))
        print(f"| {variant.label} | {' | '.join(cells)} |")


if __name__ == "__main__":
    main(sys.argv[1])
