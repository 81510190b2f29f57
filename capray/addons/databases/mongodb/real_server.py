"""A real MongoDB replica set, used through PyMongo's asynchronous client.

Each node's client knows all members. As in the simulation, it may retry a write, which the servers
apply at most once. A second, direct connection reads the role and the oplog of the node's member.

Real secondaries often choose another secondary as their sync source. `prepare` makes all of them
replicate from the primary, because the simulation starts in that state.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from errno import ECONNRESET
from functools import cached_property
from typing import Any

from capray.addons.real_servers import Database, LogEntry
from capray.addons.real_servers.database import Rejected
from capray.policies.mongodb.election import HAND_OVER_US
from capray.policies.mongodb.settings import MongoSettings
from capray.replica import Action

PORT, REPLICA_SET = 27017, "capray"
OPTIONS = (
    *("--replSet", REPLICA_SET, "--dbpath", "data", "--bind_ip_all", "--nounixsocket", "--quiet"),
    # Small caches let several servers share a machine.
    *("--oplogSize", "64", "--wiredTigerCacheSizeGB", "0.25"),
    *("--setParameter", "diagnosticDataCollectionEnabled=false"),
)


class MongoDb(Database):
    """One member of a replica set, and a client of the whole set."""

    settings: MongoSettings
    name = "MongoDB"
    policy = "mongodb"
    programs = ("mongod",)
    conda_packages = ("mongodb=8.3.7",)
    libraries = ("pymongo",)
    client_port = PORT
    operator_actions = ("switchover",)
    supported_settings = (
        *("w", "read_concern", "read_preference", "retry_writes", "retry_reads"),
        *("election_timeout_us", "heartbeat_interval_us", "catch_up_timeout_us"),
        *("chaining_allowed", "shutdown_timeout_us"),
    )

    def setup_commands(self) -> list[list[str]]:
        self._replica_set_settings()  # This refuses a duration that the server cannot express.
        return [["mkdir", "data"]]

    def commands(self) -> list[list[str]]:
        milliseconds = self.whole_units("shutdown_timeout_us", 1000)
        timeout = f"shutdownTimeoutMillisForSignaledShutdown={milliseconds}"
        return [[self.paths["mongod"], *OPTIONS, "--setParameter", timeout]]

    async def is_ready(self) -> bool:
        hello = await self._member.admin.command("hello")
        return not self.is_prepared or "primary" in hello

    async def prepare(self, keys: Sequence[str], leader: int) -> None:
        members = [{"_id": node, "host": host} for node, host in enumerate(self._hosts)]
        for node in set(range(self.nodes)) - set(self.settings.voters(self.nodes)):
            members[node] |= {"votes": 0, "priority": 0}
        config = {"_id": REPLICA_SET, "members": members, "settings": self._replica_set_settings()}
        async with self._connect_directly(leader) as first:
            await first.admin.command("replSetInitiate", config)
            while not (await first.admin.command("hello"))["isWritablePrimary"]:
                await asyncio.sleep(1)
                await first.admin.command("replSetStepUp", check=False)
        async with self._connect(self._hosts, replicaSet=REPLICA_SET, w=self.nodes) as client:
            await client.trial.kv.insert_many({"_id": key} for key in keys)
            for node in range(self.nodes):
                await self._replicate_from_primary(node, client.trial.scratch)

    async def start_client(self, keys: Sequence[str]) -> None:
        await self._client.admin.command("ping")  # This opens the first connection.

    def timer_period_us(self) -> int:
        return int(self.settings.heartbeat_frequency_us)

    async def describe_cluster(self) -> dict[str, str]:
        status = await self._member.admin.command("replSetGetStatus")
        nodes = {host: str(node) for node, host in enumerate(self._hosts)}
        sources = (nodes.get(each.get("syncSourceHost"), "none") for each in status["members"])
        return {"sync source of each node": ", ".join(sources)}

    def is_timeout(self, error: Exception) -> bool:
        from pymongo.errors import PyMongoError

        # PyMongo reports a connection that the server closed as an OSError without a number.
        cause = error.__cause__
        is_broken = isinstance(cause, OSError) and cause.errno in (None, ECONNRESET)
        return isinstance(error, PyMongoError) and (error.timeout or is_broken)

    async def read(self, key: str) -> str | None:
        document = await self._client.trial.kv.find_one({"_id": key})
        value: str | None = document and document.get("value")
        return value

    async def write(self, key: str, value: str) -> None:
        await self._client.trial.kv.replace_one({"_id": key}, {"value": value})

    async def on_action(self, action: Action) -> None:
        """Run rs.stepDown() with its default of 60 s, and wait until this member knows a primary."""
        if action.to >= 0:
            await self._freeze_all_but(action.to)
        await self._member.admin.command("replSetStepDown", 60)
        while "primary" not in (hello := await self._member.admin.command("hello")):
            await asyncio.sleep(0.05)
        if action.to >= 0 and hello["primary"] != self._hosts[action.to]:
            raise Rejected("another member was elected")

    async def has_caught_up(self) -> bool:
        members = (await self._member.admin.command("replSetGetStatus"))["members"]
        own = members[self.node]
        if own["stateStr"] != "SECONDARY":
            return await self.role() == "leader"
        primaries = (member for member in members if member["stateStr"] == "PRIMARY")
        return any(own["optime"]["ts"] >= primary["optime"]["ts"] for primary in primaries)

    async def role(self) -> str:
        hello = await self._member.admin.command("hello")
        if hello["isWritablePrimary"]:
            return "leader"
        return "elected" if "me" in hello and hello.get("primary") == hello["me"] else "follower"

    async def read_log(self, start: int) -> list[LogEntry]:
        writes: dict[str, Any] = {"ns": "trial.kv", "op": "u"}
        first = start if start < len(self._timestamps) else 0
        if first:
            writes["ts"] = {"$gte": self._timestamps[first]}
        entries = await self._member.local["oplog.rs"].find(writes).to_list()
        self._timestamps[first:] = [entry["ts"] for entry in entries]
        log = [LogEntry(each["o2"]["_id"], each["o"]["value"], int(each["t"])) for each in entries]
        return log[start - first :]

    async def close(self) -> None:
        await self._client.close()
        await self._member.close()

    @property
    def _hosts(self) -> list[str]:
        return [f"{self.address(node)}:{PORT}" for node in range(self.nodes)]

    @cached_property
    def _timestamps(self) -> list[Any]:
        """The timestamp of each write in the oplog, from which a reading can start cheaply."""
        return []

    def _replica_set_settings(self) -> dict[str, object]:
        options: dict[str, object] = {
            "electionTimeoutMillis": self.whole_units("election_timeout_us", 1000),
            "heartbeatIntervalMillis": self.whole_units("heartbeat_interval_us", 1000),
            "chainingAllowed": self.settings.chaining_allowed,
        }
        if self.settings.catch_up_timeout_us is not None:
            options["catchUpTimeoutMillis"] = self.whole_units("catch_up_timeout_us", 1000)
        return options

    async def _freeze_all_but(self, successor: int) -> None:
        """Make `successor` the only electable secondary, and wait until this member knows that."""
        from pymongo.errors import PyMongoError

        members = (await self._member.admin.command("replSetGetStatus"))["members"]
        if members[self.node]["stateStr"] != "PRIMARY":
            raise Rejected("the member is not a writable primary")
        if members[successor]["stateStr"] != "SECONDARY":
            raise Rejected("the named member is not a secondary")
        wait_s = 2 * self.settings.heartbeat_interval_us / 1e6

        async def freeze(node: int) -> None:
            seconds = 0 if node == successor else round(wait_s + HAND_OVER_US / 1e6)
            with suppress(PyMongoError):
                async with self._connect_directly(node, timeoutMS=wait_s * 1000) as member:
                    await member.admin.command("replSetFreeze", seconds)

        others = (node for node in range(self.nodes) if node != self.node)
        await asyncio.gather(asyncio.sleep(wait_s), *map(freeze, others))

    async def _replicate_from_primary(self, node: int, scratch: Any) -> None:
        async with self._connect_directly(node) as member:
            while True:
                primary = (await member.admin.command("hello")).get("primary")
                status = await member.admin.command("replSetGetStatus")
                if primary in (self._hosts[node], status["syncSourceHost"]):
                    return
                await member.admin.command("replSetSyncFrom", primary, check=False)
                await scratch.insert_one({})  # A member changes its source only after a batch.
                await asyncio.sleep(0.5)

    def _connect(self, hosts: Sequence[str], **options: Any) -> Any:
        from pymongo import AsyncMongoClient

        return AsyncMongoClient(hosts, **options)

    def _connect_directly(self, node: int, **options: Any) -> Any:
        return self._connect([self._hosts[node]], directConnection=True, **options)

    @cached_property
    def _member(self) -> Any:
        return self._connect_directly(self.node)

    @cached_property
    def _client(self) -> Any:
        settings = self.settings
        options = {
            "w": settings.w,
            "readConcernLevel": settings.read_concern,
            "readPreference": settings.read_preference,
            "retryWrites": settings.retry_writes,
            "retryReads": settings.retry_reads,
        }
        given = {name: value for name, value in options.items() if value != "default"}
        return self._connect(self._hosts, replicaSet=REPLICA_SET, **given)


DATABASE = MongoDb
