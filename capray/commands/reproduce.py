"""`capray reproduce`: rerun the trials of a results directory and compare them with the stored
rows.

The results are reproduced if the digest and every stored value are identical, apart from wall-clock
times. The trials run in a temporary directory, so the stored results are not modified.
"""

from __future__ import annotations

import json
import shlex
import sys
import tempfile
import textwrap
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing, contextmanager
from heapq import merge
from itertools import groupby
from pathlib import Path
from typing import Any

from capray.commands.terminal.stdout import print_table
from capray.engines.engine import EngineConfig
from capray.errors import InputError, invalid_value
from capray.measures.corrections import describe_corrections
from capray.measures.measure import downgrade_row
from capray.plain_data import Row
from capray.real.stored_records import is_real
from capray.sweep.grid import sweep_from_manifest
from capray.sweep.import_runs import remeasure_runs
from capray.sweep.provenance import METRICS_REVISION, build_provenance, changed_sources, code_digest
from capray.sweep.results import SOURCES, LazyRows, Results, digest, sort_rows_by_key
from capray.sweep.run import run_sweep

Manifest = dict[str, Any]
MOST_SHOWN = 100  # the most differences that are printed


def reproduce_directory(directory: Path, engine: str, address: str | None, as_json: bool) -> int:
    """Rerun the trials of a results directory, and print any differences.

    Returns the exit code, which is 0 if the digest and all rows are equal and 1 otherwise.
    """
    results = Results(directory)
    manifest = results.manifest()
    if is_real(manifest):
        raise InputError(
            f"directory: {directory} holds trials on real servers, which are not deterministic, so "
            "they are compared instead of reproduced; repeat the command in its manifest.json "
            f"with another --out, and then run `capray compare {directory} OTHER`"
        )
    if engine == "real":
        accepts = "a simulated engine, because real results are compared with `capray compare`"
        raise invalid_value("engine", engine, accepts)
    if not manifest.get("digest"):
        accepts = "a complete results directory; this sweep has not finished, so resume it first"
        raise invalid_value("directory", str(directory), accepts)
    _warn_if_custom_code_changed(manifest, directory)
    there = results.ordered()
    with rerun(manifest, directory, engine or manifest["engine"], address) as rows:
        differences = list(row_differences(there, rows))
        now, trials = digest(rows), len(rows)
    equal = now == manifest["digest"] and not differences
    columns = (difference["column"] for difference in differences)
    corrections = describe_corrections(manifest.get(METRICS_REVISION, 0), columns)
    if as_json:
        answer = {
            "directory": str(directory),
            "equal": equal,
            "digest": manifest["digest"],
            "digest_there": digest(there),
            "digest_now": now,
            "trials": trials,
            "differing": len(differences),
            "differences": differences[:MOST_SHOWN],
            "corrections": corrections,
        }
        print(json.dumps(answer))
    elif equal:
        subject = "the trial was" if trials == 1 else f"all {trials} trials were"
        print(f"{directory}: equal: {subject} reproduced exactly, digest {now}")
    else:
        print(
            f"{directory}: DIFFERS: the stored digest is {manifest['digest']}, "
            f"and the new digest is {now}"
        )
        _tell(manifest, there, differences)
        for correction in corrections:
            print(textwrap.fill(correction, 80))
    return 0 if equal else 1


def _warn_if_custom_code_changed(manifest: Manifest, directory: Path) -> None:
    """Warn if the current custom code differs from the copy stored with the results.

    Raises InputError if the custom code cannot be imported.
    """
    kept = manifest.get(SOURCES)
    if not kept:
        return
    spec = manifest["spec"]
    policies = [variant["policy"] for variant in spec.get("variants", [spec.get("scenario", {})])]
    theirs = f"set PYTHONPATH={shlex.quote(str(directory / SOURCES))} to use the stored code"
    try:
        here = build_provenance(policies, spec).get(SOURCES, {})
    except InputError as error:
        raise InputError(f"{error}; the results include its source, so {theirs}") from None
    digests = {name: code_digest(text) for name, text in here.items()}
    if changed := changed_sources(kept, digests):
        print(
            f"{', '.join(changed)}: this code has changed since the results were made; {theirs}",
            file=sys.stderr,
        )


def _tell(manifest: Manifest, there: LazyRows, differences: list[dict[str, Any]]) -> None:
    """Print a table of the differing values, and warn if the stored rows do not match their
    digest.
    """
    if digest(there) != manifest["digest"]:
        print(
            "The stored rows do not match the digest in manifest.json, so the rows or the manifest "
            "were edited after they were written."
        )
    shown = [
        [str(line[name]) for name in ("key", "column", "there", "now")]
        for line in differences[:MOST_SHOWN]
    ]
    print_table([["trial", "column", "stored", "rerun"], *shown] if shown else [])
    trials = len({line["key"] for line in differences})
    more = f"; the first {MOST_SHOWN} are shown" if len(differences) > MOST_SHOWN else ""
    print(f"{len(differences)} values differ, in {trials} of {len(there)} trials{more}")


@contextmanager
def rerun(
    manifest: Manifest, directory: Path, engine: str, address: str | None
) -> Iterator[Sequence[Row]]:
    """Recompute the rows that a manifest describes, and provide them in key order."""
    from capray.commands.sweep_progress_and_report import Progress
    from capray.studies.pbs.study import rerun as rerun_batches

    if manifest["kind"] == "run":
        yield [_one_again(manifest, engine, address)]
    elif manifest["kind"] == "recorded":
        yield remeasure_runs(manifest, directory)
    elif manifest["kind"] == "pbs":
        yield sort_rows_by_key(rerun_batches(manifest, engine, address))
    else:
        # The stored rows already check every trial, so a sample on the slower actors is enough.
        on_actors = "sample" if engine == "mixed" else "first-seed"
        where = EngineConfig(engine=engine, address=address, on_actors=on_actors)
        sweep = sweep_from_manifest(manifest)
        with tempfile.TemporaryDirectory() as folder:
            with closing(Progress()) as progress:
                _, rows = run_sweep(sweep, Path(folder) / "again", where, progress=progress)
            yield rows


def _one_again(manifest: dict[str, Any], engine: str, address: str | None) -> Row:
    from capray.commands.run import row_of, simulate_single_trial
    from capray.sweep.trial_replay import scenario_of_row

    scenario, seed = scenario_of_row(manifest, {}), manifest["spec"]["seed"]
    where = EngineConfig(engine=engine, address=address)
    record = simulate_single_trial(scenario, seed, where)
    return row_of(scenario, seed, record, manifest["spec"].get("measures", ()))


def row_differences(there: Iterable[Row], now: Iterable[Row]) -> Iterator[dict[str, Any]]:
    """Yield the values that differ between stored and recomputed rows, except wall-clock times.

    Both sequences must be sorted by key. A row that only one of them has is a single difference.
    """
    both = merge(
        ((str(row["key"]), 0, row) for row in there),
        ((str(row["key"]), 1, row) for row in now),
        key=lambda entry: entry[:2],
    )
    rows = groupby(both, key=lambda entry: entry[0])
    for key, group in rows:
        by_side = {side: row for _, side, row in group}
        old, new = by_side.get(0), by_side.get(1)
        if old is None or new is None:
            words = ("present" if entry else "absent" for entry in (old, new))
            yield {"key": key, "column": "(row)", **dict(zip(("there", "now"), words))}
            continue
        new = downgrade_row(old.keys(), new)
        for column in sorted({*old, *new}):
            was, now_is = old.get(column), new.get(column)
            if was != now_is and not column.startswith("wall_"):
                yield {"key": key, "column": column, "there": was, "now": now_is}
