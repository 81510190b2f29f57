"""Read the runs that `capray import` stored in a results directory back into records."""

from collections.abc import Iterable, Mapping
from pathlib import Path

import msgspec

from capray.measures.inputs.register_view import as_registers
from capray.record.history_files import read_history
from capray.record.record import FaultWindow, Operation, Record
from capray.sweep.storage.manifest import Manifest

FOLDER = "histories"


class RecordedRun(msgspec.Struct, kw_only=True, forbid_unknown_fields=True):
    """The manifest's entry for one history that was recorded outside capray, such as by Jepsen.

    `history` is the name of its file in `histories/`. `seed` only numbers the runs that have the
    same label, cluster size and partition duration. `origin` is the time on the history's clock, in
    microseconds, that becomes time 0 of the run.
    """

    label: str
    nodes: int
    duration: str
    seed: int = 0
    history: str = ""
    faults: list[FaultWindow]
    placement: dict[str, tuple[int, ...]] = {}
    origin: int = 0


def runs_listed_in_manifest(manifest: Manifest) -> list[RecordedRun]:
    """Return the imported runs that a manifest lists."""
    return msgspec.convert(manifest["spec"]["runs"], list[RecordedRun])


def read_stored_run(run: RecordedRun, directory: Path) -> Record:
    """Read the record of an imported run from the copy of its history in a results directory."""
    return read_record_of_run(run, directory / FOLDER / Path(run.history).name)


def read_record_of_run(run: RecordedRun, file: Path) -> Record:
    """Read the history of an imported run into a `Record`. Raises InputError for an invalid
    file.
    """
    history = as_registers(_subtract_time_origin(read_history(file), run.origin))
    return build_record(run.label, run.nodes, history, run.faults, run.placement, run.seed)


def build_record(
    label: str,
    nodes: int,
    history: list[Operation],
    faults: list[FaultWindow],
    placement: Mapping[str, Iterable[int]],
    seed: int = 0,
) -> Record:
    """Wrap an imported history and its faults in a `Record`, from which metrics are computed.

    Unlike the record of a simulated trial, it has no replica states or message counts. `placement`
    maps each key to the nodes that store it. If it is empty, every node stores every key.
    """
    keys = sorted({op.key for op in history if op.key is not None})
    replicas_by_key = placement or {key: range(nodes) for key in keys}
    return Record(
        policy=label,
        nodes=nodes,
        seed=seed,
        scenario="",
        history=history,
        faults=faults,
        versions=None,
        placement={key: tuple(replicas) for key, replicas in replicas_by_key.items()},
        counters={},
        end=max((op.invoke if op.complete is None else op.complete for op in history), default=0),
    )


def _subtract_time_origin(history: list[Operation], origin: int) -> list[Operation]:
    """Subtract `origin` from all times of the history in place, and return the history."""
    if origin:
        for op in history:
            for name in ("invoke", "complete", "intended", "deadline"):
                at = getattr(op, name)
                if at is not None:
                    setattr(op, name, at - origin)
    return history
