"""The names of the two kinds of plain dictionary that the layers pass to each other."""

from typing import Any

# The results of one trial by column name, such as `{"seed": 1, "availability_during": 0.4}`. A type
# checker cannot see a misspelled column, so `tests/repository/test_column_names.py` looks for such mistakes.
Row = dict[str, Any]

# A scenario as it is read from TOML or JSON, before it is validated and becomes a `Scenario`.
Raw = dict[str, Any]
