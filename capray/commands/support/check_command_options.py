"""The arguments and options of `capray check`, with their help texts."""

from typing import Annotated

import typer

Histories = Annotated[
    list[str],
    typer.Argument(
        help=(
            "History files, plain or gzipped: Jepsen's EDN, JSON Lines, CSV, or the "
            "formats of Plume and dbcop. You can also give a results directory."
        )
    ),
]
Trial = Annotated[
    str | None,
    typer.Option(
        "--trial",
        metavar="KEY",
        help="A trial of the results directory, by its value in the `key` column of table.csv. "
        "If the directory has several trials and this option is missing, capray names a few that "
        "had an anomaly.",
    ),
]
Model = Annotated[
    str | None,
    typer.Option(
        help=(
            "The data model, such as register, cas-register, kv, set, queue or "
            "transactions, or package.module:name for your own. By default, capray "
            "infers it."
        )
    ),
]
Initial = Annotated[
    str | None,
    typer.Option(help="The initial value of every key, as JSON. By default, capray infers it."),
]
Consistency = Annotated[
    str,
    typer.Option(
        help=(
            "The consistency or isolation level to check, such as linearizable, causal, "
            "serializable or snapshot-isolation. Elle's names are accepted too. The value ladder "
            "checks every level."
        )
    ),
]
Budget = Annotated[
    int | None,
    typer.Option(help="The maximum number of states to search before the verdict is unknown."),
]
Witness = Annotated[
    bool,
    typer.Option(
        help=(
            "Try the order in the operations' ts field first when checking sequential consistency."
        )
    ),
]
Figure = Annotated[
    str | None,
    typer.Option(help="Write a diagram of the violation to this .html, .svg, .pdf or .png file."),
]
NilUnknown = Annotated[
    bool,
    typer.Option(help="Treat a read of nil as a read of an unknown value, as Knossos does."),
]
Columns = Annotated[
    str | None,
    typer.Option(
        help=(
            "Map capray's fields to the file's columns, for example process=client,f=op,invoke=t0."
        )
    ),
]
Together = Annotated[
    bool,
    typer.Option(
        "--together",
        help=("Check the files as one history, because they are the logs of one run's clients."),
    ),
]
Proof = Annotated[
    bool,
    typer.Option(
        "--proof",
        help=(
            "Also print the formal evidence: the smallest time window or dependency "
            "cycle that has no valid order."
        ),
    ),
]
