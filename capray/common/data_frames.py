"""Convert the Polars data frames of results and records to pandas, which is optional."""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.common.install_advice import command_to_install

if TYPE_CHECKING:
    import pandas
    import polars


def convert_to_pandas(frame: polars.DataFrame) -> pandas.DataFrame:
    """Return a pandas data frame with the same rows and columns, in which a missing number is NaN.

    Raises ModuleNotFoundError, with the command that installs pandas, if pandas is missing.
    """
    import polars

    try:
        import pandas
    except ModuleNotFoundError as error:
        if error.name != "pandas":
            raise
        advice = f"to_pandas needs pandas. Install it with: {command_to_install('pandas')}"
        raise ModuleNotFoundError(advice, name="pandas") from None
    # Polars' own conversion needs pyarrow. NumPy has no boolean type with missing values.
    columns = {
        column.name: pandas.arrays.BooleanArray(
            column.fill_null(False).to_numpy(), column.is_null().to_numpy()
        )
        if column.dtype == polars.Boolean
        else column.to_numpy()
        for column in frame.get_columns()
    }
    return pandas.DataFrame(columns)
