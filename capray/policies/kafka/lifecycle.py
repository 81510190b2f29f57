"""A Kafka broker's channels to the active controller, its registration and its heartbeats.

A broker also asks for its controlled shutdown in its heartbeats.

The sources are NodeToControllerChannelManager and BrokerLifecycleManager.
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

from capray.policies.kafka.connections import CLOSED, Connections, Then, backoff
from capray.policies.kafka.kraft.metadata import NOBODY
from capray.policies.kafka.kraft.quorum import Quorum
from capray.policies.kafka.messages import (
    NOT_CONTROLLER,
    BrokerHeartbeat,
    BrokerRegistered,
    HeartbeatHeard,
    Question,
    RegisterBroker,
)
from capray.policies.kafka.settings import KafkaSettings
from capray.replica import Replica

LOOK_US = 100_000  # the retry interval while no controller is reachable (doWork, pollOnce)
RECONNECT_US = (50_000, 50_000)
FIRST_SHUTDOWN_RETRY_US = 50_000  # BrokerHeartbeatResponseEvent, in PENDING_CONTROLLED_SHUTDOWN


class QueuedRequest(NamedTuple):
    """A broker's request that waits to be sent to the active controller."""

    until: int
    then: Then
    kind: type[Question]
    about: tuple[Any, ...]


class ControllerChannel:
    """A broker's queue of requests to the active controller, which are sent one at a time.

    A request is repeated if the connection breaks or another controller has become active.
    """

    def __init__(
        self, owner: Replica, name: str, quorum: Quorum, timeout_us: int, patience_us: int
    ) -> None:
        """Create a channel on which a request waits at most `patience_us` for a controller."""
        self.owner = owner
        self.quorum = quorum
        self.patience_us = patience_us
        self.controller = NOBODY
        self.waiting: deque[QueuedRequest] = deque()
        reconnect = RECONNECT_US
        self.net = Connections(owner, name, self.act, timeout_us, reconnect_us=reconnect)

    def ask(self, then: Then, kind: type[Question], *about: Any) -> None:
        until = self.owner.elapsed + self.patience_us
        self.waiting.append(QueuedRequest(until, then, kind, about))
        self.act()

    def act(self) -> None:
        self.net.poll()
        while self.waiting and self.waiting[0].until <= self.owner.elapsed:
            self.waiting.popleft().then(None)
        if not self.waiting:
            return
        if self.controller == NOBODY:
            self.controller = self.quorum.leader
        if self.controller != NOBODY and self.net.ready(self.controller):
            item = self.waiting.popleft()
            self.net.ask(self.controller, partial(self._answered, item), item.kind, *item.about)
        else:
            self._look_again()

    def _look_again(self) -> None:
        """Schedule a retry, and forget the controller if its connection failed
        (checkDisconnects).
        """
        link = self.net.links.get(self.controller)
        if link is not None and link.state == CLOSED:
            self.controller = NOBODY
        self.net.wake_in(LOOK_US)

    def _answered(self, item: QueuedRequest, answer: Any) -> None:
        if answer is not None and answer.error != NOT_CONTROLLER:
            item.then(answer)
            return
        if answer is not None:
            self.net.close(self.controller)
        self.controller = NOBODY
        self.waiting.appendleft(item)


class Lifecycle:
    """A broker's registration, and its heartbeats."""

    def __init__(
        self,
        owner: Replica,
        quorum: Quorum,
        settings: KafkaSettings,
        registered: Callable[[], None],
    ) -> None:
        """Prepare a broker's registration. `registered` is called once the controller accepts
        it.
        """
        self.owner = owner
        self.quorum = quorum
        self.settings = settings
        self.registered = registered
        self.epoch = NOBODY  # the broker epoch that the controller assigned
        self.incarnation = 0
        self.previous_epoch = NOBODY  # the broker epoch in the clean-shutdown marker
        self.failures = 0
        self.is_running = False  # whether the controller has unfenced this process
        self.is_beat_pending = False
        self.on_approval: Callable[[], None] | None = None  # set during a controlled shutdown
        self.shutdown_refusals = 0
        session = settings.broker_session_timeout_us
        timeout = min(settings.controller_socket_timeout_us, session)
        self.channel = ControllerChannel(owner, "heartbeat", quorum, timeout, session)

    def go_on(self, epoch: int) -> None:
        """Start the heartbeats of an already registered broker at a random point in their
        interval.
        """
        self.epoch, self.is_running = epoch, True
        self.channel.net.ready(self.quorum.leader)
        self.owner.later(
            1 + self.owner.stream.below(self.settings.broker_heartbeat_interval_us), self.beat
        )

    def register(self) -> None:
        """Ask the controller to register this broker, with a random incarnation ID per process."""
        if not self.incarnation:
            self.incarnation = 1 + self.owner.stream.below(1 << 31)
        self.channel.ask(self._registered, RegisterBroker, self.incarnation, self.previous_epoch)

    def _registered(self, answer: BrokerRegistered | None) -> None:
        if answer is None or answer.error:
            self.owner.later(self._pause(), self.register)
        else:
            self.failures, self.epoch = 0, answer.epoch
            self.registered()

    def _pause(self) -> int:
        self.failures += 1
        bounds = 100_000, self.settings.broker_session_timeout_us
        return backoff(self.owner, bounds, self.failures - 1)

    def beat(self) -> None:
        self.is_beat_pending, wants_shutdown = True, self.on_approval is not None
        then = self._heard_in_shutdown if wants_shutdown else self._heard
        self.channel.ask(then, BrokerHeartbeat, self.epoch, self.quorum.commit, wants_shutdown)

    def _heard(self, answer: HeartbeatHeard | None) -> None:
        """Schedule the next heartbeat, with backoff after an error and after 10 ms while fenced."""
        self.is_beat_pending = False
        if answer is None or answer.error:
            self.owner.later(self._pause(), self.beat)
        else:
            self.failures = 0
            self.is_running |= not answer.fenced
            self.owner.later(0 if self.on_approval else self._interval(answer.fenced), self.beat)

    def ask_to_shut_down(self, on_approval: Callable[[], None]) -> None:
        """Begin a controlled shutdown with a heartbeat, now or after the pending heartbeat."""
        self.on_approval = on_approval
        if not self.is_beat_pending:
            self.owner.later(0, self.beat)

    def _heard_in_shutdown(self, answer: HeartbeatHeard | None) -> None:
        if answer is None or answer.error:
            self.owner.later(self._pause(), self.beat)
        elif answer.may_shut_down and self.on_approval is not None:
            self.on_approval()
        else:
            self.failures, self.shutdown_refusals = 0, self.shutdown_refusals + 1
            is_first = self.shutdown_refusals == 1
            self.owner.later(
                FIRST_SHUTDOWN_RETRY_US if is_first else self._interval(False), self.beat
            )

    def end(self) -> None:
        """Stop the heartbeats, and give up the registration."""
        self.epoch, self.is_running = NOBODY, False
        self.owner.cancel_later(self.beat)
        self.channel.waiting.clear()
        self.channel.net.end()

    def _interval(self, fenced: bool) -> int:
        return 10_000 if fenced else int(self.settings.broker_heartbeat_interval_us)
