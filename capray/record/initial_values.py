"""A history that carries the initial value of its file format from `read_history` to `check`."""

from typing import Any

from capray.record.record import Operation


class HistoryWithInitialValue(list[Operation]):
    """The transactions of a file whose format defines the value with which every key starts."""

    initial: Any = None
