"""A trial in which a Cassandra replica misses two overwrites with a TTL, simulated and real.

`y` is read after its expiry but within gc_grace. `x` is read when gc_grace has passed since its
write, but not since its expiry. Each read is at least 20 s away from a time that would change it.
"""

from capray.addons.databases.cassandra.real_server import Cassandra

GC_GRACE_S = 90
TTL_S = {"x": 90, "y": 5}
EXPECTED_READS = {"x": "old", "y": None}


def purge_scenario(is_real):
    """Return the scenario. On real servers, `ExpiringCassandra` adds the TTLs and gc_grace."""
    settings = {"read_consistency": "ALL", "hinted_handoff": False}
    requests = [{"at": "70s", "key": "y"}, {"at": "120s", "key": "x"}]
    for key, ttl_s in TTL_S.items():
        new = {"at": "10s", "f": "write", "key": key, "value": "new"}
        expiring = {"node": 2, "to": 0, "f": "write-for", "value": ["new", ttl_s * 1_000_000]}
        requests += [new | {"at": "1s", "value": "old"}, new if is_real else new | expiring]
    return {
        "policy": "cassandra",
        "nodes": 2,
        "settings": settings if is_real else settings | {"gc_grace": f"{GC_GRACE_S}s"},
        "clients": [] if is_real else [{}],
        "workload": {"rate": 0, "deadline": "5s"},
        "faults": [{"shape": "0|1", "at": "7s", "for": "15s"}],
        "requests": requests,
        "duration": "121s",
        "quiet": "0s",
    }


def successful_reads(record):
    """Return what each key's read returned, after checking that every request succeeded."""
    assert [op for op in record.history if op.type != "ok"] == []
    return {op.key: op.result for op in record.history if op.f == "read"}


class ExpiringCassandra(Cassandra):
    """A real node whose table has a short gc_grace, and whose client gives `new` a TTL."""

    async def _execute(self, query, level="ONE", *arguments):
        if query.startswith("CREATE TABLE trial.cells"):
            query += f" AND gc_grace_seconds = {GC_GRACE_S}"
        elif query.startswith("INSERT INTO trial.cells") and "new" in arguments[1]:
            query += f" AND TTL {TTL_S[arguments[0]]}"
        return await super()._execute(query, level, *arguments)
