"""Get the data frames of the requests of many stored trials, for `Results.requests`."""

from collections.abc import Sequence
from pathlib import Path

import polars

from capray.common.plain_data import Row
from capray.measures.request_frame import build_frame
from capray.ray_actors.engines.process_pool import ProcessPool
from capray.record.stored_records import is_simulated
from capray.scenario.scenario import Scenario
from capray.simulation.trial import simulate
from capray.sweep.running.trial_cost import estimate_cpu_s_from_counts
from capray.sweep.running.trial_replay import scenario_of_row
from capray.sweep.storage.manifest import Manifest
from capray.sweep.trial_records import read_record

PARALLEL_FROM_S = 1.0  # Replays that need less CPU time would not repay the start of workers.


def list_requests(
    directory: Path, manifest: Manifest, rows: Sequence[Row]
) -> list[polars.DataFrame]:
    """Return the requests of each trial. Simulated trials are replayed on all CPU cores."""

    def read(row: Row) -> polars.DataFrame:
        return build_frame(read_record(directory, manifest, row))

    costs_s = (estimate_cpu_s_from_counts(row) or PARALLEL_FROM_S for row in rows)
    if not is_simulated(manifest) or sum(costs_s) <= PARALLEL_FROM_S:
        return list(map(read, rows))
    calls = [(scenario_of_row(manifest, row), row["seed"]) for row in rows]
    frames = {}
    with ProcessPool() as pool:
        for number, (digest, frame) in pool.run(_simulate_requests, calls):
            # If the digest differs, `read` raises the error that explains it.
            frames[number] = frame if digest == rows[number]["record"] else read(rows[number])
    return [frames[number] for number in range(len(rows))]


def _simulate_requests(scenario: Scenario, seed: int) -> tuple[str, polars.DataFrame]:
    record = simulate(scenario, seed)
    return record.digest(), build_frame(record)
