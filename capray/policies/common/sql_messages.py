"""The messages for single reads and writes between a driver (sql_driver.py) and a SQL server.

In all messages, `id` is the number of the request on the client's node. `connection` names the
connection that carries the message and its response. Source: PostgreSQL manual, 55.2.
"""

from typing import Any

from capray.replica import READ, RESPONSE, WRITE, Message


class Select(Message, frozen=True, repr_omit_defaults=True):
    """A read of one key."""

    kind = READ
    client = True
    id: int
    key: str
    connection: str = ""


class Update(Message, frozen=True, repr_omit_defaults=True):
    """A write of one key, executed as its own transaction."""

    kind = WRITE
    client = True
    id: int
    key: str
    value: Any
    connection: str = ""


class Result(Message, frozen=True):
    """The response to query `id`, with the outcome, value and error that the history records."""

    kind = RESPONSE
    client = True
    id: int
    outcome: str
    value: Any = None
    error: str | None = None


class Cancel(Message, frozen=True, repr_omit_defaults=True):
    """A request to stop query `id`, which the driver has timed out (PostgreSQL manual, 55.2.8).

    The request may arrive too late. The server closes the connection that carried it.
    """

    client = True
    id: int
    connection: str = ""


class Startup(Message, frozen=True, repr_omit_defaults=True):
    """The first packet of a new connection for query `id` (PostgreSQL manual, 55.2.1).

    A negative `id` marks a liveness check of an idle connection instead.
    """

    client = True
    id: int
    connection: str = ""


class Ready(Message, frozen=True):
    """The response to `Startup` (ReadyForQuery). `read_only` is set if the server is no primary."""

    kind = RESPONSE
    client = True
    id: int
    read_only: bool = False
