"""Build the commands that pages offer for copying, and say what each command gives.

A page never offers the command that a manifest records. That command may name a script or a file
which the reader lacks, it omits private values, and its `--fresh` would delete the results.
"""

import sys
from collections.abc import Iterable, Iterator

from capray.common.import_guard import SOURCES
from capray.common.plain_data import Row
from capray.common.private_paths import publishable_command
from capray.record.stored_records import is_real
from capray.summaries.curves.origin_notes import describe_other_origin
from capray.sweep.running.trial_replay import replay_command
from capray.sweep.storage.manifest import Manifest

# The page's script fills in the seed and the digest, so that the trials of a point share one text.
SEED = "--seed {seed} "
REPLAYS = "This command replays the trial and prints its digest ({digest})."
REPLAYS_FIRST = "This command replays the first trial of this point."
SIMULATES_REAL = "A real trial cannot be replayed. This command simulates the same scenario."
SIMULATES_OUTDATED = (
    "This command simulates the same scenario. Its result may differ, because this version of "
    "capray did not compute the stored trial."
)


def build_reproduce_command(manifest: Manifest) -> str:
    """Return the command that computes simulated results again if it runs in their directory."""
    if not manifest.get(SOURCES):
        return "capray reproduce ."
    if sys.platform == "win32":  # In PowerShell, a variable would outlast the command.
        return f"pushd {SOURCES}; capray reproduce ..; popd"
    return f"PYTHONPATH={SOURCES} capray reproduce ."


def describe_replays(manifest: Manifest, are_means: bool = False) -> str:
    """Return the sentence that introduces the command of each trial of a result.

    The sentence promises a digest only if the command gives that digest.
    """
    if is_real(manifest):
        return SIMULATES_REAL
    if describe_other_origin([manifest]):
        return SIMULATES_OUTDATED
    return REPLAYS_FIRST if are_means else REPLAYS


def with_printed_digest(template: str) -> str:
    """Return a trial's command with the option that prints the digest, which `REPLAYS` promises."""
    return template.replace(SEED, f"{SEED}--all ", 1)


def list_replay_templates(rows: Iterable[Row], manifest: Manifest) -> Iterator[str]:
    """Yield each row's command with the placeholder `{seed}`, or "" if the row has no command.

    The command is built only once for all seeds of the same scenario.
    """
    shared: dict[tuple[object, ...], str] = {}
    for row in rows:
        place = tuple(map(row.get, ("scenario", "duration_us", "label", "nodes", "duration")))
        template = None if row.get("replay") else shared.get(place)
        template = template or build_replay_template(row, manifest)
        if row.get("scenario") and f"{SEED}--toml" in template:
            shared[place] = template
        yield template


def build_replay_template(row: Row, manifest: Manifest) -> str:
    """Return the command that simulates a row's trial, with `{seed}` in place of its seed."""
    command = publishable_command(replay_command(manifest, row))
    seed = SEED.format(seed=row.get("seed"))
    return command.replace(seed, SEED, 1) if command.count(seed) == 1 else command


def split_recorded_command(manifest: Manifest) -> dict[str, str]:
    """Return the `program` that computed the results and its `arguments`, as far as they are known.

    >>> split_recorded_command({"command": "cap_tradeoff.py --nodes 3"})
    {'program': 'cap_tradeoff.py', 'arguments': '--nodes 3'}
    """
    words = str(manifest.get("command") or "").split(maxsplit=1)
    return dict(zip(("program", "arguments"), words))
