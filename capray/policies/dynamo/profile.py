"""The profile of Dynamo, whose parts are in `integration/`."""

from __future__ import annotations

from capray.replica.profile import DatabaseProfile


class Profile(DatabaseProfile):
    name = "dynamo"
    title = "Dynamo"
    leader = ""
    conflict_winner = "newer"
