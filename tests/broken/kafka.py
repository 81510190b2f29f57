"""The `kafka` policy, broken on purpose: "Replication" in Kafka's documentation, and the sources of
4.1."""

from typing import Any

from capray.policies.kafka.kraft.elections import Rules
from capray.policies.kafka.log import Batch, Log
from capray.policies.kafka.partition import PartitionReplica
from capray.policies.kafka.replica import Kafka


class Hasty(PartitionReplica):
    """Takes for committed what it has itself."""

    def raise_high_watermark(self) -> None:
        self.high_watermark = self.log.end
        self._end_waiting("")


class CommitsAlone(Kafka):
    """Answers acks=all as soon as the leader has a record. Violates "A message is considered committed
    when all replicas in the in-sync set for that partition have applied it to their log": a leader
    that is cut off acknowledges what nobody else will ever have."""

    REPLICATED = Hasty


class ElectsAnybody(Kafka):
    """Has whoever lives lead. Violates unclean.leader.election.enable=false: one that was not in sync
    lacks what the last one in sync had acknowledged."""

    def __init__(self, *given: Any) -> None:
        super().__init__(*given)
        self.controller.rules = Rules(self.settings.min_insync_replicas, True, False)


class ForgetfulLog(Log):
    """Knows no batch again."""

    def check(self, batch: Batch) -> tuple[str, int]:
        return "", -1


class Forgetful(PartitionReplica):
    LOG = ForgetfulLog


class WritesAgain(Kafka):
    """Appends each batch that comes. Violates enable.idempotence: one whose answer did not come in time
    is sent again, and is then there twice."""

    REPLICATED = Forgetful
