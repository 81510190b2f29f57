"""Recognise history files that are parts of one history, so that `capray check` can say so."""

from collections.abc import Sequence
from typing import Any

from capray.measures.checkers.value_equality import canonical
from capray.measures.checkers.verdict import Evidence
from capray.record.record import Operation

_MOST_LOGGED = 100_000  # larger files are not tested for being one client's part of a run


class SplitHistoryDetector:
    """Detects files that are probably parts of one history, because a value that was read in one
    file was written only in another file.

    Files with more than `_MOST_LOGGED` operations are ignored.
    """

    def __init__(self) -> None:
        self.wrote: list[tuple[str, set[Any]]] = []
        self.missed: list[tuple[str, Any]] = []

    def take(self, file: str, ops: Sequence[Operation], evidence: Evidence | None) -> None:
        if len(ops) > _MOST_LOGGED:
            return
        wrote = {(op.key, canonical(op.value)) for op in ops if op.value is not None}
        self.wrote.append((file, wrote))
        for i in evidence.offending if evidence is not None else ():
            read_value = ops[i].key, canonical(ops[i].result)
            if ops[i].result is not None and read_value not in wrote:
                self.missed.append((file, read_value))
                return

    def of_one_run(self) -> list[str]:
        """Return a hint to use `--together` for each file that read a value written in another
        file.
        """
        return [
            (
                f"{file}: a value that was read here was written in {other}. If the files are "
                "logs of one run, add --together to check them as one history."
            )
            for file, read_value in self.missed
            for other in [next((name for name, wrote in self.wrote if read_value in wrote), None)]
            if other is not None
        ]
