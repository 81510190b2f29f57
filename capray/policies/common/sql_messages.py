"""What a driver (sql_driver.py) and a database server say to each other: PostgreSQL manual 55.2.

Decides: the messages' fields, and their classes for the network.
May not know: when they are sent.
"""

from __future__ import annotations

from typing import Any

from capray.replica import READ, RESPONSE, WRITE, Message


class Select(Message, frozen=True, repr_omit_defaults=True):
    """A client's read.  `id` is the asking node's request; `connection`, here and below, the name
    of the one that it comes by, and that its answer takes."""

    kind = READ
    client = True
    id: int
    key: str
    connection: str = ""


class Update(Message, frozen=True, repr_omit_defaults=True):
    """A client's write, a transaction of its own."""

    kind = WRITE
    client = True
    id: int
    key: str
    value: Any
    connection: str = ""


class Result(Message, frozen=True):
    """The server's answer to query `id`, in a history's terms: outcome, result, error."""

    kind = RESPONSE
    client = True
    id: int
    outcome: str
    value: Any = None
    error: str | None = None


class Cancel(Message, frozen=True, repr_omit_defaults=True):
    """The driver gave query `id` up and asks the server to stop it (a CancelRequest, PostgreSQL
    manual 55.2.8): it may be too late.  The server closes the connection that it came by."""

    client = True
    id: int
    connection: str = ""


class Startup(Message, frozen=True, repr_omit_defaults=True):
    """A new connection's first packet (PostgreSQL manual 55.2.1), on behalf of query `id`.  Below 0
    there is none: an idle connection is asked for a sign of life."""

    client = True
    id: int
    connection: str = ""


class Ready(Message, frozen=True):
    """The server's process for the connection stands by (ReadyForQuery), or would serve reads only
    (a standby)."""

    kind = RESPONSE
    client = True
    id: int
    read_only: bool = False
