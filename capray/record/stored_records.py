"""Keep the records of real trials in a results directory.

The record of a simulated trial is not stored, because the scenario and the seed reproduce it. A
real trial cannot be reproduced, so its whole record goes to `records/DIGEST.json.xz`. The column
`record` of the trial's row holds that digest. If a trial is repeated because the machine was too
busy, the row of the earlier attempt moves to `disturbed.jsonl`.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import msgspec

from capray.common.atomic_write import (
    make_generated_folder,
    replace_generated_file,
)
from capray.common.text_files import decompress
from capray.errors import describe_error, invalid_value
from capray.record.record import Record

RECORDS, DISTURBED = "records", "disturbed.jsonl"
REAL_COLUMNS = ("real_server", "max_lag_us", "machine_cpu_usage", "machine_busy")


def is_real(manifest: Mapping[str, object]) -> bool:
    """Return whether a results directory with this manifest holds trials on real servers."""
    return manifest.get("engine") == "real"


def is_simulated(manifest: Mapping[str, object]) -> bool:
    """Return whether a manifest's trials are neither real nor imported, so that they can be rerun."""
    return not is_real(manifest) and manifest.get("kind") != "recorded"


def find_real_results(simulated: Path, name: str) -> Path | None:
    """Return the directory with the real trials of the experiment `name`, if there is one.

    A script writes `NAME-real` beside its simulated results. Without such a run of the user's own,
    the trials that capray's repository stores in `real/NAME` are used.
    """
    paths = (simulated.parent / f"{name}-real", simulated.parent / "real" / name)
    return next(filter(Path.is_dir, paths), None)


def store_record(directory: Path, record: Record) -> None:
    """Write the record of a real trial into a results directory."""
    import lzma  # Simulated sweeps import this module too, and a browser's Python has no lzma.

    path = _path_of(directory, record.digest())
    make_generated_folder(directory, RECORDS)
    replace_generated_file(path, lzma.compress(msgspec.json.encode(record), preset=4))


def store_server_logs(directory: Path, server_logs: Sequence[str]) -> None:
    """Write the output of each node's servers into `directory`."""
    make_generated_folder(directory.parent, directory.name)
    for node, text in enumerate(server_logs):
        if text:
            replace_generated_file(directory / f"node{node}.log", text)


def holds_only_server_logs(path: Path) -> bool:
    """Return whether `path` is the folder of a trial's server logs, with nothing else in it."""
    is_folder = path.name == "logs" and path.is_dir()
    return is_folder and all(file.match("node[0-9]*.log") for file in path.iterdir())


def load_record(directory: Path, digest: str) -> Record:
    """Read a stored record. Raises InputError if the file is missing or has been changed."""
    import lzma

    path = _path_of(directory, digest)
    try:
        record = msgspec.json.decode(decompress(path.read_bytes(), path, lzma.open), type=Record)
    except (OSError, EOFError, lzma.LZMAError, msgspec.DecodeError) as error:
        reason = getattr(error, "strerror", None) or error
        raise invalid_value("file", str(path), f"the record of a real trial ({reason})") from None
    if record.digest() != digest:
        raise invalid_value("file", str(path), "the unchanged record that has this digest")
    return record


def read_disturbed_attempts(directory: Path) -> list[dict[str, Any]]:
    """Return the rows of the trials that were repeated because the machine was too busy."""
    path = directory / DISTURBED
    try:
        text = path.read_bytes() if path.exists() else b""
        return msgspec.json.Decoder(dict[str, Any]).decode_lines(text)
    except (OSError, msgspec.DecodeError) as error:
        raise invalid_value(
            "file", str(path), f"one result row on each line ({describe_error(error)})"
        ) from None


def store_disturbed_attempts(directory: Path, rows: Sequence[Mapping[str, Any]]) -> None:
    """Keep the rows of trials that are about to be repeated. Their records stay where they are."""
    by_record = {row["record"]: row for row in (*read_disturbed_attempts(directory), *rows)}
    replace_generated_file(
        directory / DISTURBED, msgspec.json.Encoder().encode_lines(by_record.values())
    )


def real_columns(record: Record) -> dict[str, Any]:
    """Return the columns that only the row of a real trial has."""
    real = record.real
    if real is None:
        return {}
    return dict(zip(REAL_COLUMNS, (real.server, real.max_lag_us, real.cpu_usage, real.was_busy)))


def _path_of(directory: Path, digest: str) -> Path:
    return directory / RECORDS / f"{Path(digest).name}.json.xz"
