"""A node's process: what becomes of what a handler of its replica has recorded.

Decides: what leaves the node at once, and what waits for the disk; how a process ends that ends by
itself.
May not know: events and their order (node.py), links, other nodes. What leaves the node goes to `wire`,
which is the network itself (engine `local`) or a list that is carried to it (engine `actors`).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from capray.record.record import MemberEvent, Version
from capray.replica.messages import Message
from capray.replica.replica import (
    CANCEL_TIMER,
    CLOSE,
    CONNECT,
    EXIT,
    MEMBERS,
    PERSIST,
    REPLY,
    ROLE,
    SEND,
    SEND_ALL,
    SEND_ON,
    SET_TIMER,
    VERSION,
    WHEN_SYNCED,
    Replica,
)
from capray.replica.validation import require_declared_message
from capray.scenario.scenario import Scenario
from capray.simulation.events import (
    CLIENT,
    CLIENT_LANE,
    DELIVERY,
    DISK_DONE,
    REPLICA_TIMER,
    TIMER,
    Entry,
    answers_client,
    connection_name_code,
    push,
)
from capray.simulation.net.wire_interface import EXITED, LEFT, Wire
from capray.simulation.nodes.client import Client
from capray.simulation.nodes.fault_trigger_disk import wrap_disk_for_triggers
from capray.simulation.nodes.machine import Machine, true_delay
from capray.simulation.nodes.newest_recorded_value import make_discard_versions

SYNCED: Final = -1  # in the place of WHEN_SYNCED, once the disk has what it waited for


class Process(Machine):
    """What a node's machine runs, and what it has said so far."""

    __slots__ = (
        *("client", "clients_outside", "counter", "facts", "members", "numbers", "queue"),
        *("versions", "wire", "wrapped"),
    )

    def __init__(
        self,
        scenario: Scenario,
        node: int,
        seed: int,
        queue: list[Entry],
        wire: Wire,
        client: Client,
    ) -> None:
        super().__init__(scenario, node, seed)
        self.queue = queue
        self.wire = wire
        self.client = client
        self.disk = wrap_disk_for_triggers(self.disk, scenario, node, wire)
        self.clients_outside = scenario.workload.client_placement == "outside"
        # else `call_synced` is left out: it is dear to hand arguments on
        self.wrapped = type(self.replica).call_synced is not Replica.call_synced
        self.facts: dict[type[Message], tuple[int, int]] = {}
        self.numbers: dict[str, int] = {}  # `connection_name_code` each name that it has sent on
        self.counter = 0  # of events and messages; even, so that a datagram's double has the next
        self.versions: list[Version] = []
        self.members: list[MemberEvent] = []

    def _push(self, at: int, cls: int, *what: Any) -> None:
        self.counter += 2
        push(self.queue, (at, self.id, cls, self.id, self.counter, *what))

    # ---- effects ---------------------------------------------------------------------------------
    def carry_out(self, t: int, effects: list[tuple[Any, ...]]) -> None:
        """Carry out what a handler has recorded, in its order, and clear it; what follows a synced
        persist waits for the disk (one of the two hottest functions of a trial)."""
        me, peers = self.id, self.peers
        todo = drop_dead_connection_sends(effects, peers.ended) if peers.ended else effects
        for effect in todo:
            tag: int = effect[0]
            if tag == SEND or tag == SEND_ON:
                to: int = effect[1]
                message = effect[2]
                self.counter = counter = self.counter + 2
                if to == me:
                    push(self.queue, (t, me, DELIVERY, me, counter, message, 0, t, 0))
                    continue
                kind, size = self.facts.get(type(message)) or self._facts(message)
                if tag == SEND_ON and self.tcp:
                    number = self.numbers.get(effect[3]) or self._number_of(effect[3])
                    if number not in peers.named[to] and not answers_client(kind):
                        self.wire.connect(t, me, to, effect[3])
                    kind += number
                self.wire.post(
                    t, me, counter, to, message, kind, message.size if size < 0 else size
                )
            elif tag == SET_TIMER:
                self._set_timer(t, effect[1], effect[2])
            elif tag == VERSION:
                _, key, value, order, how, superseded = effect
                self.versions.append(Version(t, me, key, value, order, how, superseded))
            elif tag == PERSIST:
                if self.disk.filled:  # the process ends, with all that was to follow
                    self.touched[self.disk.filled[-1]]["processes"] += 1
                    self._exit(t, False)
                    return
                self.disk.journal.append(effect[1])
                if effect[2] and self._sync(t, todo, effect):
                    break
            elif tag == REPLY:
                if not self.unplugged:
                    self.client.finish(t, effect[1], effect[2], effect[3], effect[4])
            elif tag == WHEN_SYNCED:
                self._when_synced(t, effect[1], effect[2])
            elif tag == SEND_ALL:
                self._send_all(t, effect[1], effect[2])
            elif tag == CLOSE:
                self._close(t, effect[1], effect[2] if len(effect) > 2 else "")
            else:
                self._carry_out_other(t, effect)
                if tag == EXIT:
                    return
        effects.clear()

    def _send_all(self, t: int, dsts: tuple[int, ...], message: Message) -> None:
        kind, size = self.facts.get(type(message)) or self._facts(message)
        self.wire.carry(
            t, self.id, self.counter + 2, dsts, message, kind, size if size >= 0 else message.size
        )
        self.counter += 2 * len(dsts)

    def _facts(self, message: Message) -> tuple[int, int]:
        """A message's class for the network, and its bytes, looked at once for all messages of its
        type; -1 for bytes that each message has of its own."""
        what = type(message)
        require_declared_message(
            self.scenario.policy_class.__qualname__, self.scenario.messages, what
        )
        is_outside = self.clients_outside and not message.between_servers
        facts = (
            message.kind + ((CLIENT_LANE if is_outside else CLIENT) if message.client else 0),
            message.size if isinstance(what.size, int) else -1,
        )
        if isinstance(what.kind, int) and isinstance(what.client, bool):
            self.facts[what] = facts
        return facts

    def _number_of(self, name: str) -> int:
        number = self.numbers[name] = connection_name_code(name)
        return number

    def _set_timer(self, t: int, name: Any, delay: int) -> None:
        if self.drift_ppm:
            delay = true_delay(t, delay, self.drift_ppm)
        due, me = t + delay if delay > 0 else t, self.id  # time does not run backwards
        self.timers[name] = self.counter = counter = self.counter + 2
        push(self.queue, (due, me, TIMER, me, counter, REPLICA_TIMER, self.generation, name))

    def _close(self, t: int, peer: int, name: str) -> None:
        if not self.tcp or peer == self.id or self.peers.close(peer, name):
            self.wire.close(t, self.id, peer, name)

    def _carry_out_other(self, t: int, effect: tuple[Any, ...]) -> None:
        tag: int = effect[0]
        if tag == CANCEL_TIMER:
            self.timers.pop(effect[1], None)
        elif tag == SYNCED:
            self._call_synced(effect[1], effect[2])
        elif tag == ROLE:
            self.wire.announce(t, self.id, effect[1])
        elif tag == CONNECT:
            self.wire.connect(t, self.id, *effect[1:])
        elif tag == MEMBERS:
            _, what, voters, learners, size, why, fault = effect
            self.members.append(MemberEvent(t, self.id, what, voters, learners, size, why, fault))
            if fault >= 0:
                touched = self.touched.setdefault(fault, {})
                touched[what] = touched.get(what, 0) + 1
        elif tag == EXIT:
            self._exit(t, effect[1])

    # ---- members that come and go ----------------------------------------------------------------
    def _exit(self, t: int, removed: bool) -> None:
        """The process ends by itself; the network resets its connections when it hears of it."""
        self.client.lose(t, "connection reset")
        self._crash(False)
        self.away, self.stopped = removed, False
        self.wire.announce(t, self.id, LEFT if removed else EXITED)

    def _lose_all(self, t: int, why: str) -> None:
        """The disk is emptied: for the record, each write that was held here is dropped."""
        self.disk.erase()
        self.fresh = why
        self.versions += make_discard_versions(self.versions, t, self.id)

    def _sync(self, t: int, effects: list[tuple[Any, ...]], persist: tuple[Any, ...]) -> bool:
        """Sync the journal for one of a handler's effects; True where those after it wait. What the
        handler still writes is synced with it."""
        if self.slowness:
            self._slowed()
        disk = self.disk
        done = disk.sync(t, self.slow)
        if done == t:
            return False
        waiting: list[tuple[Any, ...]] = []
        at = len(effects)
        while effects[at - 1] is not persist:
            at -= 1
        for effect in effects[at:]:
            tag: int = effect[0]
            if tag == PERSIST:
                disk.journal.append(effect[1])
                continue
            waiting.append((SYNCED, effect[1], effect[2]) if tag == WHEN_SYNCED else effect)
            if tag == EXIT:
                break
        self._await_disk(done, len(disk.journal), waiting)
        return True

    def _await_disk(self, due: int, records: int, waiting: list[tuple[Any, ...]]) -> None:
        """Have effects wait until `due`, when the disk has so many records."""
        me = self.id
        self.counter = counter = self.counter + 2
        push(
            self.queue, (due, me, TIMER, me, counter, DISK_DONE, self.generation, records, waiting)
        )

    def _when_synced(self, t: int, method: Callable[..., None], about: tuple[Any, ...]) -> None:
        """Call a replica's method once the last sync asked for is complete, and news that came in a
        pause are heard."""
        if (last := self.disk.last_sync(t)) or self.peers.ended:
            self._await_disk(last or t, 0, [(SYNCED, method, about)])  # it asks for no sync
        else:
            self._call_synced(method, about)  # its effects follow those under way

    def _call_synced(self, method: Callable[..., None], about: tuple[Any, ...]) -> None:
        if self.wrapped:
            self.replica.call_synced(method, *about)
        else:
            method(*about)


def drop_dead_connection_sends(
    effects: list[tuple[Any, ...]], ended: set[tuple[int, int]]
) -> list[tuple[Any, ...]]:
    """A handler's effects without what it sends on connections that have ended, which it takes for open
    still. What waits for the disk leaves later, by new ones."""
    kept: list[tuple[Any, ...]] = []
    for at, effect in enumerate(effects):
        tag: int = effect[0]
        if tag == PERSIST and effect[2]:
            return kept + effects[at:]
        if tag == SEND_ON or (tag in (SEND, SEND_ALL) and not effect[2].client):
            if tag == SEND_ALL:
                left = tuple([peer for peer in effect[1] if (peer, 0) not in ended])
                effect = (SEND_ALL, left, effect[2])
            elif (effect[1], connection_name_code(effect[3]) if tag == SEND_ON else 0) in ended:
                continue
        kept.append(effect)
    return kept
