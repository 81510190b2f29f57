"""The words and the workload of the table of `capray run --config` for a single SQL server."""

from capray.configs.advice import Advice


class SingleServerAdvice(Advice):
    follower = "server"
    keys = 5


ADVICE = SingleServerAdvice()
