"""Functions that earlier versions had for the study of elections."""

from __future__ import annotations

from argparse import Namespace
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from capray._compat.variant_labels import with_coordinates
from capray.addons.builtin_studies.raft import answers as raft_answers
from capray.addons.builtin_studies.raft.answers import (
    BROADCAST_MS,
    COLUMNS,
    LATENCY_MS,
    PUBLISHED,
    PUBLISHED_SCENARIOS,
    PUBLISHED_SERVERS,
    UNPUBLISHED,
    add_pilot_stage,
    answer_for_split_vote,
    answers_for_range,
    repeats_paper,
)
from capray.common.plain_data import Row
from capray.ray_actors.engines.engine import EngineConfig
from capray.sweep.grid import (
    Grid,
    Sweep,
    Variant,
    build_trial_scenario,
    points,
    sweep_from_manifest,
)
from capray.sweep.run import run_sweep
from capray.sweep.storage.manifest import Manifest
from capray.sweep.study_framework.measured_vs_published import answers_table


def run_elections(
    sweep: Sweep,
    directory: Path,
    engine: str,
    address: str | None = None,
    in_flight: int = 512,
    command: str = "",
    fresh: bool = False,
) -> tuple[str, list[Row]]:
    """Run a sweep of Raft elections, and return its digest and its rows. Raises InputError."""
    where = EngineConfig(engine=engine, address=address, in_flight=in_flight)
    wanted = replace(add_pilot_stage(sweep), study="raft_elections")
    digest, rows = run_sweep(wanted, directory, where, command=command, fresh=fresh)
    return digest, list(rows)


def judged(name: str, rows: Sequence[Row], as_published: bool = True) -> list[dict[str, Any]]:
    """Return the study's results for one range of election timeouts, as `--json` prints them."""
    return [answer.as_json(COLUMNS) for answer in answers_for_range(name, rows, as_published)]


def judged_split(share: float, rows: Sequence[Row]) -> dict[str, Any]:
    """Return the study's result for a split vote, as `--json` prints it."""
    return answer_for_split_vote(share, rows).as_json(COLUMNS)


def unpublished(manifest: Manifest) -> set[str]:
    """Return the labels of a manifest's timeout ranges that have no published result.

    Their setup differs from that of figure 16 in the Raft paper.
    """
    sweep = sweep_from_manifest(manifest)
    return {
        point.variant.label
        for point in points(sweep)
        if point.variant.note == UNPUBLISHED
        or point.variant.label in PUBLISHED
        and not repeats_paper(
            point.variant.label, [{"scenario": build_trial_scenario(sweep, point, 0).digest()}]
        )
    }


def is_published_setup(given: Namespace) -> bool:
    """Return whether the options match figure 16, ignoring the ranges and `--persist-ms`."""
    published = (PUBLISHED_SERVERS, LATENCY_MS, BROADCAST_MS, None)
    broadcast = given.broadcast_ms or BROADCAST_MS
    return (given.servers, given.latency_ms, broadcast, given.heartbeat_ms) == published


def answers(
    labels: Sequence[str], rows: list[Row], unknown: Collection[str]
) -> list[dict[str, Any]]:
    """Return the study's results for the timeout ranges in `labels`, as JSON data.

    `unknown` lists the ranges that have no published result to compare with.
    """
    variants = tuple(Variant(label=label, policy="etcd") for label in labels)
    # The caller has decided which ranges ran the paper's scenario.
    digests = {label: it for label, it in PUBLISHED_SCENARIOS.items() if label not in unknown}
    rows = [{**row, "scenario": digests.get(row["label"])} for row in rows]
    grids = (Grid(nodes=(5,), durations=("0s",)),)
    sweep = Sweep(name="", study="raft_elections", variants=variants, grids=grids)
    return [answer.as_json() for answer in raft_answers.answers(with_coordinates(sweep), rows)]


measures = answers_table
