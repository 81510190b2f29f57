"""The profile of Dynamo, whose parts are in `integration/`."""

from __future__ import annotations

from typing import ClassVar

from capray.replica.partition_facts import BOTH_SIDES_WRITE
from capray.replica.profile import DatabaseProfile
from capray.replica.setting_safety import safer_if_off


class Profile(DatabaseProfile):
    name = "dynamo"
    title = "Dynamo"
    leader = ""
    conflict_winner = "newer"
    explanations = (BOTH_SIDES_WRITE,)
    safety: ClassVar = {"r": float, "w": float, "sloppy_quorum": safer_if_off}
