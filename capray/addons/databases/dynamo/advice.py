"""The words and the workload of the table of `capray run --config` for Riak."""

from capray.addons.configs.advice import Advice


class DynamoAdvice(Advice):
    follower = "replica"


ADVICE = DynamoAdvice()
