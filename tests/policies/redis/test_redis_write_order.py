"""The order of Redis's writes across restarts, which decides what counts as a stale read."""

import asyncio
import json
from typing import Any

from support.contention import contended

from capray.addons.databases.redis.real_server import Redis as RealRedis
from capray.measures.measure import measure
from capray.policies.redis.replica import Redis
from capray.policies.redis.settings import RedisSettings
from capray.replica.testing import FakeLink
from capray.simulation.trial import simulate

S = 1_000_000


def test_fresh_reads_are_not_stale_after_a_primary_restarts_empty() -> None:
    """The new writes have lower offsets than the lost ones, but they come later."""
    crash = {"kind": "crash-process", "nodes": [0], "at": "10s", "for": "1s"}
    fields = {"nodes": 3, "duration": "20s", "workload": {"rate": 5}, "faults": [crash]}
    row = measure(simulate(contended({"policy": "redis", **fields}), 0))
    assert row["lost_writes"] > 0
    assert row["stale_reads_ordered"] == row["stale_reads"]


def test_a_restarted_old_primarys_writes_are_ordered_before_its_successors_writes() -> None:
    link = FakeLink(Redis, 3, RedisSettings(down_after_us=S, appendonly="always"))

    def write(node: int, value: str) -> None:
        assert link.wait(link.request(node, "write", "x", value)).outcome == "ok"

    write(0, "first")
    link.cut([[0], [1, 2]])
    link.run_for(8 * S)
    write(1, "successor")
    for _ in range(2):
        link.crash(0)
        link.restart(0)
        link.run_for(S)
    write(0, "restarted")
    orders = {version.value: version.order for version in link.versions}
    assert orders["first"] < orders["restarted"] < orders["successor"]


def test_the_real_driver_passes_sentinels_epoch_to_each_write() -> None:
    sent: list[tuple[Any, ...]] = []

    class Offline(RealRedis):
        def __init__(self) -> None:
            pass

        async def _ask(self, host: str, port: int, *command: object) -> Any:
            sent.append(command)
            return {
                "MASTER": ["config-epoch", "3"],
                "GET-MASTER-ADDR-BY-NAME": ["primary", "6379"],
                "capray log": [json.dumps(["x", "1", "31798314022712"])],
            }.get(str(command[1]))

    asyncio.run(Offline().write("x", "1"))
    assert (sent[-1][0], *sent[-1][-2:]) == ("EVAL", "1", "3")
    assert asyncio.run(Offline().read_log(0)) == [("x", "1", 31_798_314_022_712)]


def test_a_write_between_two_restarts_of_a_replaced_primary_is_recorded_as_discarded() -> None:
    link = FakeLink(Redis, 3, RedisSettings(down_after_us=S, appendonly="always"))
    link.run_for(11 * S)  # The primary's ping gives the replicas an offset that its file lacks.
    link.cut([[0], [1, 2]])
    link.crash(0)
    link.restart(0)
    assert link.wait(link.request(0, "write", "x", "between")).outcome == "ok"
    link.crash(0)
    link.restart(0)
    link.run_for(8 * S)
    link.heal()
    link.run_for(30 * S)
    assert link.replica(0).peek("x") is None
    assert [version.value for version in link.versions if version.kind == "discard"] == ["between"]
