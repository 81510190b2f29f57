"""The profile of a single SQL server, whose parts are in `integration/`."""

from __future__ import annotations

from capray.replica.profile import DatabaseProfile


class Profile(DatabaseProfile):
    name = "rdbms"
    title = "Single server"
    plain_title = "A single server"
