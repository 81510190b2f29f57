from typing import ClassVar

from capray.replica.partition_facts import always
from capray.replica.profile import DatabaseProfile, Reaction
from capray.replica.setting_safety import safest_last


class Profile(DatabaseProfile):
    name = "tinykv"
    title = "TinyKV"
    leader = "primary"
    explanations = ((always, "a write needs the primary"),)
    safety: ClassVar = {"reads": safest_last("local", "primary")}

    def describe_settings(self, settings, nodes):
        return "with local reads" if settings.get("reads") == "local" else ""

    def reactions(self, settings):
        if settings.reads != "local":
            return ()
        return (Reaction("max-lag", ("max_lag_us",), settings.max_lag_us, settings.max_lag_us),)
