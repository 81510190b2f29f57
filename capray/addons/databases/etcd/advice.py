"""The faults and fixes that `capray run --config` tries for etcd."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, ClassVar

from capray.addons.configs.advice import Advice, Settings, Version
from capray.addons.configs.cluster import ClusterConfig

if TYPE_CHECKING:
    from capray.policies.etcd.settings import EtcdSettings

DEFAULT_TIMEOUTS = {"heartbeat_interval": "100ms", "election_timeout": "1s"}


class EtcdAdvice(Advice):
    at_most = tuple(DEFAULT_TIMEOUTS)
    # These versions are from embed/config.go of each release.
    added_in: ClassVar = {
        "initial_election_tick_advance": (3, 3, 4),
        "pre_vote": (3, 4),
        "snapshot_catchup_entries": (3, 6),
    }
    prices: ClassVar = {
        "pre_vote=true": "An election takes one more round trip.",
        "election_timeout": "A disk or network stall of {value} can cause an election.",
    }
    file_steps: ClassVar = {"etcd.conf.yml": "Change every member, and restart them one at a time."}
    tried_on = "etcd 3.4"
    tried: ClassVar = {
        "etcd.conf.yml": """heartbeat_interval election_timeout pre_vote snapshot_count
            initial_election_tick_advance"""
    }

    def needed_version(self, setting: str, value: str, config: ClusterConfig) -> Version:
        """Accept a key that the files have, if patch releases of older series got it too."""
        is_backported = setting != "pre_vote" and setting in config.places
        return () if is_backported else super().needed_version(setting, value, config)

    def describe_reads(self, settings: EtcdSettings) -> str:
        if settings.read_consistency == "serializable":
            return "Reads go to any member, which answers alone (read_consistency=serializable)."
        return (
            "Reads go to any member, which first asks the leader. To read without the leader, add "
            "--set read_consistency=serializable."
        )

    def fixes(self, settings: EtcdSettings) -> Sequence[Settings]:
        return {} if settings.asks_first else {"pre_vote": "true"}, DEFAULT_TIMEOUTS


ADVICE = EtcdAdvice()
