"""One Patroni agent's view of the cluster's members, and its REST calls to the other agents.

- Each member has a key in etcd, attached to the member's lease. The agent renews the lease at the
  end of a cycle (touch_member), so a member that is silent for `ttl` drops out.
- While there is no leader, the members of the last cluster with a leader still count (old_cluster).
- The primary's agent keeps a replication slot for each member. Version 3.0.2 drops the slot when
  the member's key expires, and 4.1 drops it 30 minutes later (member_slots_ttl). A member that
  returns after that waits until a cycle has recreated its slot.
- Each call is a separate request to another agent's REST API, and times out after 2 s.

Sources: ha.py, dcs/etcd3.py and api.py of Patroni 3.0.2 and 4.1.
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
LEADER, FAILSAFE = "leader", "failsafe"  # the etcd keys of the leader and of the failsafe list
STATUS = "status"  # the etcd key that holds the primary's last LSN
NOSYNC = "nosync"  # the value of a member's key while the member refuses to be synchronous
LOOKS = "looks"  # the connection for REST calls to other agents


class Look(Call, frozen=True):
    """A request for the status of another member's server (GET /patroni).

    With `failsafe`, the sender says that it is the leader and cannot reach etcd (POST /failsafe).
    `with_log` also asks for the server's WAL, which pg_rewind reads from its source.
    """

    channel = LOOKS
    failsafe: bool = False
    with_log: bool = False


class Looked(Call, frozen=True):
    """The status of a member's server. If the server is down, `serves` is false and `lsn` is 0."""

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
    """Return the etcd key under which `node` registers as a member."""
    return f"member {node}"


def first_lease(node: int) -> int:
    """Return the ID of the lease that the agent on `node` has at the start of the trial."""
    return node + 1


def first_keys(settings: PatroniSettings, servers: Iterable[int]) -> Keys:
    """Return etcd's initial state, in which `servers` are members and `settings.server` leads."""
    keys, members = Keys(), sorted(servers)
    for node in members:
        keys.apply(1, Grant(first_lease(node), settings.ttl_us), 0)
        keys.apply(1, Put(member_key(node), True, first_lease(node)), 0)
    keys.apply(1, Put(LEADER, settings.server, first_lease(settings.server)), 0)
    if settings.failsafe_mode:
        keys.apply(1, Put(FAILSAFE, members), 0)
    return keys


class Members:
    """The cluster's members as `agent` knows them."""

    def __init__(self, agent: Agent) -> None:
        self.agent = agent
        self.owner = agent.owner
        self.known: set[int] = set()  # the members when the cluster last had a leader
        self.seen_at: dict[int, int] = {}  # when each member's key was last seen
        self.request_id = 0
        self.nosync = False  # whether this member sets the tag `nosync`
        # the sender and time of the latest failsafe request (ha.py, Failsafe)
        self.failsafe_leader, self.failsafe_at = -1, LONG_AGO_US

    @property
    def listed(self) -> set[int]:
        """The members whose keys are in the agent's cache of etcd."""
        client, servers = self.agent.client, self.agent.settings.servers(self.owner.nodes)
        return {node for node in servers if client.value(member_key(node))}

    @property
    def others(self) -> tuple[int, ...]:
        """The listed members other than this node, in order."""
        return tuple(sorted(self.listed - {self.owner.node}))

    def has_nosync(self, node: int) -> bool:
        """Return whether `node` has asked not to be the synchronous standby."""
        return bool(self.agent.client.value(member_key(node)) == NOSYNC)

    def leader(self) -> int:
        """Update the known members, and return the leader or -1 (load_cluster_from_dcs).

        In failsafe mode, a member that sent a failsafe request within the last `ttl` counts as the
        leader if there is no leader key.
        """
        settings, leader = self.agent.settings, self.agent.client.value(LEADER)
        self.seen_at.update(dict.fromkeys(self.listed, self.owner.now))
        if leader is not None or not self.known:
            self.known = self.listed
        recent = self.owner.now < self.failsafe_at + settings.ttl_us
        if leader is None and settings.failsafe_mode and recent:
            return self.failsafe_leader
        return -1 if leader is None else int(leader)

    def touch(self) -> Thread[None]:
        """Renew the lease and write this member's key, without Patroni's status data
        (touch_member).
        """
        client = self.agent.client
        with suppress(Unreachable):
            yield from client.keep_lease()
            value = NOSYNC if self.nosync else True
            yield from client.publish(member_key(self.owner.node), value, client.lease)

    def slotless(self) -> set[int]:
        """Return the servers that have been absent for long enough to lose their replication slots.

        This follows get_replication_slots and _build_retain_slots.
        """
        settings = self.agent.settings
        since = self.owner.now - SLOTS_TTL_US[settings.version]
        gone = set(settings.servers(self.owner.nodes)) - self.listed
        return {node for node in gone if self.seen_at.get(node, LONG_AGO_US) < since}

    # ---- REST calls ------------------------------------------------------------------------------
    def ask(
        self, nodes: Iterable[int], failsafe: bool = False, with_log: bool = False
    ) -> Thread[dict[int, Looked]]:
        """Query `nodes` in parallel, and return the responses that arrive in time, by node."""
        answers: dict[int, Looked] = {}
        for _ in range(2 if failsafe else 1):  # retries=1, retries=0
            silent = sorted(set(nodes) - set(answers))
            if not silent:
                break
            self.request_id += 1
            number, until = self.request_id, self.owner.elapsed + PATIENCE_US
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
        """Pass a member's response to the thread that waits for it."""
        self.owner.threads.tell(("look", message.id), (src, message))

    def refused(self, node: int) -> None:
        """End the wait for `node`, because its host has refused the connection."""
        self.owner.threads.tell(("look", self.request_id), (node, None))

    def on_look(self, src: int, message: Look) -> None:
        """Respond with the status of this member's server (do_GET_patroni, do_POST_failsafe).

        Without its REST API, a member cannot accept a primary in failsafe mode. For any other
        request, the status of a stopped server has the same effect as a refused connection.
        """
        if message.failsafe and not self.agent.has_rest_api:
            self.owner.close_named(src, f"{LOOKS} of {src}")
            return
        instance = self.agent.instance
        log, leads = instance.log, instance.state == PRIMARY
        if message.failsafe and not leads:
            self.failsafe_leader, self.failsafe_at = src, self.owner.now
        lsn = log.lsn if instance.state else 0
        records = tuple(log.entries) if message.with_log else ()
        serves = bool(instance.state)
        answer = Looked(message.id, leads, log.timeline, log.forks, lsn, serves, records)
        self.owner.answer(src, answer)
