"""The words and the workload of the table of `capray run --config` for a single SQL server."""

from typing import ClassVar

from capray.addons.configs.advice import Advice
from capray.addons.databases.postgres.advice import TRIED_WITHOUT_STANDBY, ServerAdvice


class SingleServerAdvice(Advice):
    follower = "server"
    keys = 5
    file_steps: ClassVar = {"postgresql.conf": "Run SELECT pg_reload_conf() after the edit."}
    tried_on = ServerAdvice.tried_on
    tried: ClassVar = {"postgresql.conf": TRIED_WITHOUT_STANDBY}


ADVICE = SingleServerAdvice()
