"""The members as one Patroni knows them, and what it asks them: patroni/ha.py, dcs/etcd3.py, api.py
of 3.0.2 and 4.1.

Decides: who is a member, and how long an answer may take.
May not know: what the answers are for.

- Each member has a key in the store. Its agent writes it with its own lease, which it renews at the
  end of a turn (touch_member): whoever is silent for `ttl` is no member any more.
- While nobody leads, those still count who were members when somebody last did (old_cluster).
- The primary's agent keeps a replication slot for each member. 3.0.2 drops it when the key is gone,
  4.1 half an hour later (member_slots_ttl). Who returns then waits until a turn has made a new one.
- A question is a request of its own to another's REST API; a silent host is given up after 2 s.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from typing import TYPE_CHECKING

from capray.policies.common.generator_threads import Thread, Wait
from capray.policies.patroni.etcd_client import Unreachable
from capray.policies.patroni.etcd_keyspace import Grant, Keys, Put
from capray.policies.patroni.etcd_member import Call
from capray.policies.patroni.settings import PatroniSettings
from capray.policies.postgres.server import PRIMARY
from capray.policies.postgres.wal import Entry, Fork
from capray.replica import LONG_AGO_US, RESPONSE, messages_in

if TYPE_CHECKING:
    from capray.policies.patroni.agent import Agent

SLOTS_TTL_US = {"3.0.2": 0, "4.1.5": 1_800_000_000}  # member_slots_ttl, by version
PATIENCE_US = 2_000_000  # fetch_node_status, call_failsafe_member: timeout=2
LEADER, FAILSAFE = "leader", "failsafe"  # the keys: who leads, whom it asks without etcd
LOOKS = "looks"  # the connection for questions to other agents


class Look(Call, frozen=True):
    """GET /patroni: what is your server? With `failsafe`, POST /failsafe: I lead, and do not reach
    etcd. `with_log` also asks for the server's WAL, which pg_rewind reads from its source."""

    channel = LOOKS
    failsafe: bool = False
    with_log: bool = False


class Looked(Call, frozen=True):
    """The answer: a primary or not, its timeline, where its log ends (0: it does not serve)."""

    kind = RESPONSE
    channel = LOOKS
    primary: bool
    timeline: int
    forks: tuple[Fork, ...]
    lsn: int
    serves: bool = True
    records: tuple[Entry, ...] = ()


MESSAGES = messages_in(__name__)


def member_key(node: int) -> str:
    """A member's key."""
    return f"member {node}"


def first_lease(node: int) -> int:
    """The lease that a member's agent has as the trial begins."""
    return node + 1


def first_keys(settings: PatroniSettings, servers: Iterable[int]) -> Keys:
    """The store's keys as the trial begins: these servers are members, and one of them leads."""
    keys, members = Keys(), sorted(servers)
    for node in members:
        keys.apply(1, Grant(first_lease(node), settings.ttl_us), 0)
        keys.apply(1, Put(member_key(node), True, first_lease(node)), 0)
    keys.apply(1, Put(LEADER, settings.server, first_lease(settings.server)), 0)
    if settings.failsafe_mode:
        keys.apply(1, Put(FAILSAFE, members), 0)
    return keys


class Members:
    """The members as `agent` knows them."""

    def __init__(self, agent: Agent) -> None:
        self.agent = agent
        self.owner = agent.owner
        self.known: set[int] = set()  # who was there when somebody last led
        self.seen_at: dict[int, int] = {}  # when each was last listed
        self.asked = 0
        # who said last that it leads, though it does not reach etcd, and when (ha.py, Failsafe)
        self.failsafe_leader, self.failsafe_at = -1, LONG_AGO_US

    @property
    def listed(self) -> set[int]:
        """The members whose keys are in the store."""
        client, servers = self.agent.client, self.agent.settings.servers(self.owner.nodes)
        return {node for node in servers if client.value(member_key(node))}

    @property
    def others(self) -> tuple[int, ...]:
        """The same but this one."""
        return tuple(sorted(self.listed - {self.owner.node}))

    def leader(self) -> int:
        """load_cluster_from_dcs: who leads, -1: nobody. In failsafe mode also who has said so to
        this member within `ttl`."""
        settings, leader = self.agent.settings, self.agent.client.value(LEADER)
        self.seen_at.update(dict.fromkeys(self.listed, self.owner.now))
        if leader is not None or not self.known:
            self.known = self.listed
        recent = self.owner.now < self.failsafe_at + settings.ttl_us
        if leader is None and settings.failsafe_mode and recent:
            return self.failsafe_leader
        return -1 if leader is None else int(leader)

    def touch(self) -> Thread[None]:
        """touch_member: what it says of its server is left out, but that it is there."""
        client = self.agent.client
        with suppress(Unreachable):
            yield from client.keep_lease()
            yield from client.publish(member_key(self.owner.node), True, client.lease)

    def slotless(self) -> set[int]:
        """The members that have been off the list for too long (get_replication_slots,
        _build_retain_slots)."""
        settings = self.agent.settings
        since = self.owner.now - SLOTS_TTL_US[settings.version]
        gone = set(settings.servers(self.owner.nodes)) - self.listed
        return {node for node in gone if self.seen_at.get(node, LONG_AGO_US) < since}

    # ---- questions -------------------------------------------------------------------------------
    def ask(
        self, nodes: Iterable[int], failsafe: bool = False, with_log: bool = False
    ) -> Thread[dict[int, Looked]]:
        """Ask these members all at once; the answers of those who gave one."""
        answers: dict[int, Looked] = {}
        for _ in range(2 if failsafe else 1):  # retries=1, retries=0
            silent = sorted(set(nodes) - set(answers))
            if not silent:
                break
            self.asked += 1
            number, until = self.asked, self.owner.elapsed + PATIENCE_US
            for node in silent:
                self.owner.ask(node, Look(number, failsafe, with_log))
            while silent and (got := (yield Wait(("look", number), until - self.owner.elapsed))):
                node, answer = got
                if node in silent:
                    silent.remove(node)
                if answer is not None:
                    answers[node] = answer
            for node in silent:
                self.owner.hang_up(node, LOOKS)
        return answers

    def answered(self, src: int, message: Looked) -> None:
        """A member has answered."""
        self.owner.threads.tell(("look", message.id), (src, message))

    def refused(self, node: int) -> None:
        """Nothing runs on that host: a question to it has ended."""
        self.owner.threads.tell(("look", self.asked), (node, None))

    def on_look(self, src: int, message: Look) -> None:
        """Another member asks what this server is (do_GET_patroni, do_POST_failsafe)."""
        instance = self.agent.instance
        log, leads = instance.log, instance.state == PRIMARY
        if message.failsafe and not leads:
            self.failsafe_leader, self.failsafe_at = src, self.owner.now
        lsn = log.lsn if instance.state else 0
        records = tuple(log.entries) if message.with_log else ()
        serves = bool(instance.state)
        answer = Looked(message.id, leads, log.timeline, log.forks, lsn, serves, records)
        self.owner.answer(src, answer)
