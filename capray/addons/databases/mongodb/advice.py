"""The faults and fixes that `capray run --config` tries for MongoDB."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, ClassVar

from capray.addons.configs.advice import Advice, Change, Settings
from capray.addons.configs.cluster import ClusterConfig
from capray.policies.mongodb.settings import ClientSettings

if TYPE_CHECKING:
    from capray.policies.mongodb.settings import MongoSettings

ON_PRIMARY = "mongosh on the primary"


class MongoDbAdvice(Advice):
    follower = "secondary"
    read_routing = ("read_preference",)
    roles: ClassVar = {"arbiters": "an arbiter"}
    has_manual_promotion = True
    at_most = ("election_timeout",)
    added_in: ClassVar = {
        "election_timeout": (3, 2),
        "heartbeat_interval": (3, 2),
        "catch_up_timeout": (3, 4),
        "catch_up_timeout=none": (3, 6),  # 3.4.4 rejects the value -1 (SERVER-29363).
        "max_staleness": (3, 4),
        "read_concern=linearizable": (3, 4),
        "catch_up_takeover_delay": (3, 6),
        "retry_reads=true": (3, 6),
        "retry_writes=true": (3, 6),
        "rollback_time_limit": (4, 0),
        "shutdown_timeout": (5, 0),
    }
    prices: ClassVar = {
        "w=majority": "Each write waits for a majority of the members, and an arbiter does not count.",
        "catch_up_timeout": (
            "A new primary stops catching up after {value}, so more writes with w=1 can be rolled back."
        ),
        "catch_up_timeout=none": "",
        "election_timeout": "A pause or a partition of {value} causes an election.",
    }
    file_steps: ClassVar = {
        "the connection string": "Change the connection string of every application.",
        "setParameter in mongod.conf": "Change every member, and restart them one at a time.",
    }
    tried_on = "MongoDB 8.3"
    tried: ClassVar = {
        "the connection string": """w j wtimeout read_concern read_preference retry_writes
            retry_reads server_selection_timeout connect_timeout socket_timeout heartbeat_frequency
            local_threshold max_staleness""",
        "setParameter in mongod.conf": "shutdown_timeout rollback_time_limit",
        ON_PRIMARY: """election_timeout heartbeat_interval heartbeat_timeout catch_up_timeout
            catch_up_timeout=none chaining_allowed catch_up_takeover_delay""",
    }

    def fixes(self, settings: MongoSettings) -> Sequence[Settings]:
        catch_up = {"catch_up_timeout": "2s"}
        return {"w": "majority"}, catch_up, {"election_timeout": "5s", **catch_up}

    def remedies(self, settings: MongoSettings, config: ClusterConfig) -> Sequence[str]:
        data_voters = len(settings.voters(config.nodes)) - len(settings.arbiters)
        if not settings.arbiters or data_voters > settings.write_majority(config.nodes):
            return ()
        remedy = (
            "Replace each arbiter with a member that holds data. Until then, writes with "
            "w=majority stop whenever one data-bearing member is down."
        )
        return (remedy,)

    def describe_reads(self, settings: MongoSettings) -> str:
        if settings.read_preference != "primary":
            return (
                f"Reads go to the members that read_preference={settings.read_preference} selects."
            )
        return (
            "Reads go only to the primary. To read from secondaries, add "
            "--set read_preference=secondaryPreferred."
        )

    def follower_role(self, settings: MongoSettings, node: int) -> object:
        return settings.priorities[min(node, len(settings.priorities) - 1)]

    def adapt(self, change: Change, config: ClusterConfig) -> Change:
        """Use rs.reconfig() unless an operator does, because rs.initiate() runs only once."""
        if {change.setting, f"{change.setting}_us"} & set(ClientSettings.__struct_fields__):
            return change._replace(place=None)
        if change.file.startswith("setParameter"):  # Each server has such a parameter for itself.
            return change._replace(place=None)
        is_managed = change.place is not None and change.place.resource
        if is_managed:
            return change
        lines = tuple(
            f"cfg = rs.conf(); cfg.settings.{line.replace(':', ' =')}; rs.reconfig(cfg)"
            for line in change.lines
        )
        return change._replace(file=ON_PRIMARY, lines=lines, place=None)


ADVICE = MongoDbAdvice()
