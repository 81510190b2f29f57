"""Send the user's modules and data files to a Ray cluster, and remember what its workers have.

When capray joins a cluster, it copies the user's files into a temporary folder, which becomes the
`working_dir` of Ray's runtime environment. The workers import from that folder and run in it.
Ray's field `py_modules` would not do, because it cannot carry a data file beside a single module.

A runtime environment is fixed for the life of a connection. `pickle_by_value.py` therefore asks
which modules the workers have in their present form, and pickles all other code by value.
"""

import os
import shutil
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import accumulate
from pathlib import Path
from tempfile import TemporaryDirectory
from types import ModuleType
from typing import Any, Final, NamedTuple

from capray.errors import print_note
from capray.user_files.module_files import (
    FileState,
    find_files_of_program,
    list_file_names,
    loaded_user_modules,
    read_file_state,
)

MOST_SENT_BYTES: Final = 50_000_000
RECONNECT_REMEDY: Final = "Call ray.shutdown() before the sweep, so that capray connects again."
# A sweep adds the files that its trials need, may need and write (`capray.user_files.shared_files`).
FILES_READ_BY_TRIALS: Final[dict[str, Path]] = {}
FILES_MATCHED_BY_STRINGS: Final[dict[str, Path]] = {}
FILES_WRITTEN_BY_TRIALS: Final[set[Path]] = set()


class Delivery(NamedTuple):
    """The user's modules that the workers can import, and why they lack the others.

    `obstacle` continues a sentence after "because", and is empty if the user needs no note.
    """

    modules: frozenset[str] = frozenset()
    obstacle: str = ""


@dataclass
class _Upload:
    """The files that one connection to a cluster has sent, with their states at that time."""

    connection: tuple[str, str] | None = None
    files: dict[str, Path] = field(default_factory=dict)
    states: dict[Path, FileState] = field(default_factory=dict)
    obstacle: str = ""


_upload = _Upload()


@contextmanager
def working_dir_with_user_files(fields_of_job: Mapping[str, Any]) -> Iterator[dict[str, str]]:
    """Provide the fields of a runtime environment that send the user's files.

    The block must connect to Ray. `fields_of_job` is the runtime environment of the surrounding Ray
    job, if there is one.
    """
    global _upload
    found = {**FILES_READ_BY_TRIALS, **find_files_of_program()}
    required = {name for name, path in found.items() if path not in FILES_WRITTEN_BY_TRIALS}
    files = {name: it for name, it in (FILES_MATCHED_BY_STRINGS | found).items() if it.is_file()}
    note = ""
    with TemporaryDirectory() as folder:
        fields = {}
        if "working_dir" in fields_of_job or _has_chosen_uv():
            # Ray sends the driver's whole working directory, and accepts no second one.
            files = {name: path for name, path in files.items() if Path(name).resolve() == path}
            obstacle = (
                "the module is outside the working directory that Ray sends. Move the module there."
            )
        else:
            sizes = {name: path.stat().st_size for name, path in files.items()}
            obstacle = _describe_excess_size({it: sizes[it] for it in sizes if it in required})
            files = {} if obstacle else {it: files[it] for it in _fit_into_limit(sizes, required)}
            note = _describe_upload(sizes, files) if sizes else ""
            if files:
                _copy_files(files, Path(folder))
                fields["working_dir"] = folder
        states = {path: read_file_state(path) for path in files.values()}
        yield fields
    _upload = _Upload(_identify_connection(), files, states, obstacle)
    if note:
        print_note(note)


def _has_chosen_uv() -> bool:
    """Return whether the program runs under `uv run`, and the user has enabled Ray's hook for uv."""
    is_enabled = os.environ.get("RAY_ENABLE_UV_RUN_RUNTIME_ENV", "").lower() in ("1", "true")
    return is_enabled and "UV" in os.environ


def _fit_into_limit(sizes: Mapping[str, int], required: set[str]) -> list[str]:
    """Choose the `required` files, and then the smallest of the others while there is room."""
    names = sorted(sizes, key=lambda name: (name not in required, sizes[name]))
    totals = accumulate(sizes[name] for name in names)
    return [name for name, total in zip(names, totals) if total <= MOST_SENT_BYTES]


def _describe_upload(sizes: Mapping[str, int], sent: Mapping[str, Path]) -> str:
    total = sum(sizes[name] for name in sent)
    note = f"capray sent {len(sent)} of your files ({total:,} bytes) to the Ray cluster."
    if unsent := sizes.keys() - sent.keys():
        note += f" It left out {list_file_names(unsent)}, because it sends at most {MOST_SENT_BYTES / 1e6:g} MB."
    return note


def _describe_excess_size(sizes: Mapping[str, int]) -> str:
    if (total := sum(sizes.values())) <= MOST_SENT_BYTES:
        return ""
    return (
        f"your files have {total / 1e6:.1f} MB, and capray sends at most {MOST_SENT_BYTES / 1e6:g} "
        f"MB. The largest is {max(sizes, key=sizes.__getitem__)}. Move large files out of your "
        "package, to a path that every machine has."
    )


def _copy_files(files: Mapping[str, Path], folder: Path) -> None:
    for name, path in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(path, folder / name)


def _identify_connection() -> tuple[str, str] | None:
    """Return the ids of this process's Ray node and job, or None if it is not connected to Ray."""
    ray = sys.modules.get("ray")
    if ray is None or not ray.is_initialized():
        return None
    context = ray.get_runtime_context()
    return context.get_node_id(), context.get_job_id()


def current_delivery() -> Delivery:
    """Return which of the user's modules the workers of the present connection can import."""
    connection = _identify_connection()
    if connection is None:
        return Delivery()
    if connection != _upload.connection:
        obstacle = "your program has called ray.init() itself. Pass the address to capray instead."
        return Delivery(obstacle="" if is_ray_on_one_machine() else obstacle)
    if path := find_changed_upload():
        change = f"{path.name} has changed since capray connected to Ray."
        return Delivery(obstacle=f"{change} {RECONNECT_REMEDY}")
    modules = frozenset(name for name, it in loaded_user_modules().items() if _is_importable(it))
    too_late = f"the module had not been imported when capray connected to Ray. {RECONNECT_REMEDY}"
    return Delivery(modules, _upload.obstacle or too_late)


def find_changed_upload() -> Path | None:
    """Return a file that has changed since the present connection sent it, if there is one."""
    for path, state in _upload.states.items():
        if path not in FILES_WRITTEN_BY_TRIALS and read_file_state(path) != state:
            return path if _upload.connection == _identify_connection() else None
    return None


def _is_importable(module: ModuleType) -> bool:
    """Return whether the workers have received `module`, and can import it by its name."""
    if getattr(module.__spec__, "_initializing", False):
        return False  # The module runs this sweep while it loads, and would do so on every worker.
    stem = module.__name__.replace(".", "/")
    sent = _upload.files.get(f"{stem}/__init__.py") or _upload.files.get(f"{stem}.py")
    return sent is not None and sent.resolve() == Path(str(module.__file__)).resolve()


def is_ray_on_one_machine() -> bool:
    """Return whether Ray has only one node, which has CPUs, as after a plain `ray.init()`."""
    nodes = sys.modules["ray"].nodes()
    return len(nodes) == 1 and bool(nodes[0]["Resources"].get("CPU"))
