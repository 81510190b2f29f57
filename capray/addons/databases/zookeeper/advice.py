"""The faults and fixes that `capray run --config` tries for ZooKeeper."""

from collections.abc import Sequence
from typing import ClassVar

from capray.addons.configs.advice import Advice, Settings, Version
from capray.addons.configs.cluster import ClusterConfig
from capray.policies.zookeeper.settings import ZooKeeperSettings


class ZooKeeperAdvice(Advice):
    at_most = ("tick_time", "sync_limit")
    # These versions are from the package server.quorum of each release.
    added_in: ClassVar = {
        "reconfig_enabled": (3, 5, 3),
        "connect_to_learner_master_limit": (3, 6),
        "leader_connect_retry": (3, 6),
        "max_notification": (3, 6),
        "min_notification": (3, 6),
    }
    prices: ClassVar = {
        "sync_limit": "A garbage collection or a disk stall of {value} ticks causes an election.",
        "tick_time": (
            "initLimit counts ticks too, and by default a session's timeout is capped at 20 ticks "
            "of {value}."
        ),
    }
    steps: ClassVar = {
        # A leader pings twice in each of its own ticks (Leader.lead).
        "tick_time": (
            "At most halve or double the tick in each round of restarts. Otherwise, a follower can "
            "give up on a leader that has the longer tick."
        ),
    }
    file_steps: ClassVar = {"zoo.cfg": "Change every server, and restart them one at a time."}
    tried_on = "ZooKeeper 3.8"
    tried: ClassVar = {"zoo.cfg": "tick_time init_limit sync_limit"}

    def server_version(self, config: ClusterConfig) -> Version:
        """Ignore the tags of Confluent's images, which have version numbers of their own."""
        return tuple(config.version) if config.version[:1] == [3] else ()

    def describe_reads(self, settings: ZooKeeperSettings) -> str:
        if settings.read_mode == "sync":
            return "Reads go to any server, which first syncs with the leader (read_mode=sync)."
        return (
            "Reads go to any server, which answers alone. To sync with the leader first, add "
            "--set read_mode=sync."
        )

    def fixes(self, settings: ZooKeeperSettings) -> Sequence[Settings]:
        return {"sync_limit": "2"}, {"tick_time": "1s", "sync_limit": "2"}


ADVICE = ZooKeeperAdvice()
