"""Real etcd members, used through etcd's JSON gateway with aiohttp.

etcd has no official Python client, and its documentation recommends the gateway for such languages.
Each client talks only to the member on its own node. A watch on that member supplies the log.

The setting `version` is the installed release unless you set it, so a real trial is compared with
the model of that release.
"""

import asyncio
import json
import re
from base64 import b64decode, b64encode
from collections.abc import Mapping, Sequence
from functools import cached_property
from typing import Any, get_args

from capray.addons.real_servers.database import Database, LogEntry, Rejected
from capray.errors import duration_us, invalid_value, show_us, warn_input
from capray.policies.etcd.members import COMMAND_US, TIMED_OUT, UNHEALTHY
from capray.policies.etcd.raft_reads import TIMED_OUT as READ_TIMED_OUT
from capray.policies.etcd.releases import KEEPALIVE_TIMEOUT, lacks_stream_timeout
from capray.policies.etcd.settings import EtcdSettings
from capray.replica.actions import Action
from capray.scenario.parse_settings import fields_of

CLIENT_PORT, PEER_PORT = 2379, 2380
PROBE_TIMEOUT_S = 2  # etcdctl --dial-timeout
FIRST_REVISION = 2  # An empty store has revision 1, and each write adds 1.
# etcd returns these errors before it appends a proposal to its log.
NOT_PROPOSED = ("no leader", "proposal dropped", "too many requests")


def _encode(**fields: str) -> dict[str, str]:
    return {name: b64encode(text.encode()).decode() for name, text in fields.items()}


def _decode(text: str) -> str:
    return b64decode(text).decode()


class Etcd(Database):
    """One etcd member."""

    settings: EtcdSettings
    name = "etcd"
    policy = "etcd"
    client_port = CLIENT_PORT
    operator_actions = ("switchover",)
    programs = ("etcd",)
    conda_packages = ("etcd=3.4.16",)
    libraries = ("aiohttp",)
    supported_settings = (
        *("version", "read_consistency", "pre_vote", "heartbeat_interval_us"),
        *("election_timeout_us", "initial_election_tick_advance", "snapshot_count"),
        "stream_timeout_us",  # No flag sets this timeout, so `check_version` compares it.
    )
    _revision = 0  # The member's revision at the last call of `role`, which precedes `read_log`.
    _watch: Any = None  # The open response of the watch, if there is one.
    _log: list[LogEntry]  # The writes that the open watch has delivered.

    @classmethod
    def settings_of_release(cls, version: str) -> dict[str, str]:
        releases = get_args(fields_of(EtcdSettings)["version"].type)
        series = ".".join(version.split(".")[:2])
        settings = {"version": series} if series in releases else {}
        if lacks_stream_timeout(tuple(map(int, re.findall(r"\d+", version)[:3]))):
            settings["stream_timeout"] = KEEPALIVE_TIMEOUT
        return settings

    def check_version(self, version: str, given_settings: Mapping[str, Any]) -> None:
        usual = show_us(EtcdSettings().stream_timeout_us)
        installed = self.settings_of_release(version).get("stream_timeout", usual)
        timeout_us = self.settings.stream_timeout_us
        if "stream_timeout_us" in given_settings and timeout_us != duration_us(installed):
            accepts = f"{installed}, which is the timeout of the installed etcd {version}"
            raise invalid_value("setting stream_timeout", show_us(timeout_us), accepts)
        if version.startswith(f"{self.settings.version}."):
            return
        if "version" in given_settings:
            accepts = f"the release of the installed etcd, which is {version}"
            raise invalid_value("setting version", self.settings.version, accepts)
        warn_input(
            f"etcd {version} runs with the flags of etcd {self.settings.version}, because that is "
            "the release that the scenario simulates; the setting `version` changes the release"
        )

    def commands(self) -> list[list[str]]:
        members = [f"n{node}={self._url(node, PEER_PORT)}" for node in range(self.nodes)]
        flags = {
            "name": f"n{self.node}",
            "data-dir": "data",
            "initial-cluster": ",".join(members),
            "listen-peer-urls": self._url(self.node, PEER_PORT),
            "initial-advertise-peer-urls": self._url(self.node, PEER_PORT),
            "listen-client-urls": self._url(self.node, CLIENT_PORT),
            "advertise-client-urls": self._url(self.node, CLIENT_PORT),
            "heartbeat-interval": self.whole_units("heartbeat_interval_us", 1000),
            "election-timeout": self.whole_units("election_timeout_us", 1000),
            "initial-election-tick-advance": self.settings.initial_election_tick_advance,
            "pre-vote": self.settings.asks_first,
            "snapshot-count": self.settings.entries_between_snapshots,
        }
        return [[self.paths["etcd"], *(f"--{name}={value}" for name, value in flags.items())]]

    async def is_ready(self) -> bool:
        return bool(await self._call("kv/range", _encode(key="ready")))

    async def prepare(self, keys: Sequence[str], leader: int) -> None:
        ids = await self._member_ids()
        current = ids.index((await self._call("maintenance/status", {}))["leader"])
        if current != leader:
            await self._call("maintenance/transfer-leadership", {"targetID": ids[leader]}, current)

    async def has_caught_up(self) -> bool:
        return await self.is_ready()  # `etcdctl endpoint health` also makes a linearizable read.

    async def on_action(self, action: Action) -> None:
        """Transfer leadership as `etcdctl move-leader` does, with the same command timeout."""
        ids = await self._member_ids()
        target = action.to if action.to >= 0 else await self._longest_running_peer()
        moving = self._call("maintenance/transfer-leadership", {"targetID": ids[target]})
        try:
            await asyncio.wait_for(moving, COMMAND_US / 1e6)
        except TimeoutError:
            raise Rejected(TIMED_OUT) from None

    def is_timeout(self, error: Exception) -> bool:
        from aiohttp import ClientConnectionError

        # etcd's gateway gives its timeouts no code of their own, so only the message identifies them.
        return isinstance(error, ClientConnectionError) or str(error) in (READ_TIMED_OUT, TIMED_OUT)

    async def read(self, key: str) -> str | None:
        is_serializable = self.settings.read_consistency == "serializable"
        reply = await self._call("kv/range", {**_encode(key=key), "serializable": is_serializable})
        return _decode(reply["kvs"][0]["value"]) if reply.get("kvs") else None

    async def write(self, key: str, value: str) -> None:
        await self._call("kv/put", _encode(key=key, value=value))

    async def role(self) -> str:
        status = await self._call("maintenance/status", {})
        self._revision = int(status["header"]["revision"])
        return "leader" if status.get("leader") == status["header"]["member_id"] else "follower"

    async def read_log(self, start: int) -> list[LogEntry]:
        try:
            if self._watch is None:
                every_key = {**_encode(key="\0", range_end="\0"), "start_revision": FIRST_REVISION}
                self._log = []
                self._watch = await self._post("watch", {"create_request": every_key}, self.node)
            while FIRST_REVISION + len(self._log) <= self._revision:
                message = json.loads(await self._watch.content.readline())
                for event in message["result"].get("events", ()):
                    written = event["kv"]
                    self._log.append(LogEntry(_decode(written["key"]), _decode(written["value"])))
        except BaseException:
            # The member may have restarted, so the next call reads the whole log again.
            if self._watch is not None:
                self._watch.close()
            self._watch = None
            raise
        return self._log[start:]

    async def close(self) -> None:
        await self._session.close()

    async def _member_ids(self) -> list[str]:
        """Return the member ID of each node."""
        members = (await self._call("cluster/member/list", {}))["members"]
        ids = {member["name"]: member["ID"] for member in members}
        return [ids[f"n{node}"] for node in range(self.nodes)]

    async def _longest_running_peer(self) -> int:
        """Return the reachable peer that started first, in place of the longest connected one."""
        peers = [node for node in range(self.nodes) if node != self.node]
        asking = [asyncio.wait_for(self._started_at(peer), PROBE_TIMEOUT_S) for peer in peers]
        answers = zip(await asyncio.gather(*asking, return_exceptions=True), peers, strict=True)
        running = [(at, peer) for at, peer in answers if isinstance(at, float)]
        if not running:
            raise Rejected(UNHEALTHY)
        return min(running)[1]

    async def _started_at(self, node: int) -> float:
        async with self._session.get(f"{self._url(node, CLIENT_PORT)}/metrics") as response:
            metrics = await response.text()
        return float(metrics.partition("\nprocess_start_time_seconds ")[2].partition("\n")[0])

    def _url(self, node: int, port: int) -> str:
        return f"http://{self.address(node)}:{port}"

    @cached_property
    def _session(self) -> Any:
        import aiohttp

        return aiohttp.ClientSession(
            connector=aiohttp.TCPConnector(limit=0),
            timeout=aiohttp.ClientTimeout(),
            read_bufsize=1 << 24,  # One line of a watch can hold a thousand events.
        )

    async def _post(self, path: str, body: object, node: int) -> Any:
        from aiohttp import ClientConnectorError

        try:
            return await self._session.post(f"{self._url(node, CLIENT_PORT)}/v3/{path}", json=body)
        except ClientConnectorError:
            raise Rejected("connection refused") from None

    async def _call(self, path: str, body: object, node: int | None = None) -> Any:
        async with await self._post(path, body, self.node if node is None else node) as response:
            reply = await response.json(content_type=None)
        if response.status == 200:
            return reply
        if any(reason in reply["message"] for reason in NOT_PROPOSED):
            raise Rejected(reply["message"])
        raise RuntimeError(reply["message"])


DATABASE = Etcd
