"""The words and the workload of the table of `capray run --config` for Riak."""

from capray.addons.configs.advice import Advice
from capray.policies.dynamo.settings import DynamoSettings


class DynamoAdvice(Advice):
    follower = "replica"

    def describe_reads(self, settings: DynamoSettings) -> str:
        return "Reads go to all replicas of a key, and wait for as many as the setting r requires."


ADVICE = DynamoAdvice()
