"""Kafka's consumer with manually assigned topic partitions.

The sources are KafkaConsumer, Fetcher and SubscriptionState.

- A poll returns records that were already fetched. Otherwise it returns the records that arrive
  before its timeout, which may be none.
- The real poll() returns nothing both if the consumer is up to date and if no broker can be
  reached. The history tells the two apart, so that availability means the same as for other
  databases. An empty poll succeeds if the leader answers the consumer's fetch, or if the leader may
  still hold that fetch for longer than `poll_timeout`. Otherwise the poll is recorded as a timeout.
- After a leader change, the consumer asks the new leader where the epoch of its last record ends
  (OffsetsForLeaderEpoch). If the log was truncated before the consumer's position, the consumer
  moves back without reporting an error.
"""

from functools import partial
from typing import Any

from capray.policies.kafka.client import Client, Leader, RequestListener
from capray.policies.kafka.connections import sample_wakeup_delay_us
from capray.policies.kafka.messages import (
    NOT_LEADER,
    OUT_OF_RANGE,
    UNKNOWN_EPOCH,
    AskEpochEnd,
    Consume,
    Consumed,
    EpochEnd,
)
from capray.policies.kafka.settings import ClientSettings
from capray.replica import Replica, Request

IN_FLIGHT = 100  # ConsumerNetworkClient
NO_EPOCH = -1
NOWHERE = -1  # an invalid offset, which the broker rejects so that auto.offset.reset applies


class Poll:
    """A pending call of the consumer's poll(). If `to_end` is set, it reads to the end of the
    log.
    """

    __slots__ = ("found", "reached_leader", "request", "to_end")

    def __init__(self, request: int, to_end: bool) -> None:
        self.request = request
        self.to_end = to_end
        self.found: list[list[Any]] = []
        self.reached_leader = False  # Whether the leader has answered since the poll began.


class TopicPartitionState:
    """A consumer's position, fetched records and pending polls for one topic partition."""

    def __init__(self) -> None:
        self.offset = 0  # the next record to be returned
        self.epoch = NO_EPOCH  # the leader epoch of the last record returned
        self.checked = NO_EPOCH  # the leader epoch in which the offset is known to be valid
        self.fetched: list[tuple[int, int, Any]] = []  # offset, epoch, value: not yet returned
        self.asking = False
        self.answer_due = 0  # When the leader should answer the request that is in flight.
        self.polls: list[Poll] = []
        # Polls that ended empty. The request in flight decides whether they count as successful.
        self.undecided: list[Poll] = []
        self.again = 0  # the earliest time for a retry after an error

    @property
    def next(self) -> int:
        """Return the offset of the next record to fetch."""
        return self.fetched[-1][0] + 1 if self.fetched else self.offset

    def go_to(self, offset: int, epoch: int = NO_EPOCH) -> None:
        self.offset, self.epoch, self.fetched = offset, epoch, []


class Consumer(Client):
    """A Kafka consumer, which fetches committed records from the leaders of topic partitions."""

    channel = "consumer"

    def __init__(
        self,
        owner: Replica,
        desk: RequestListener,
        servers: tuple[int, ...],
        settings: ClientSettings,
    ) -> None:
        super().__init__(owner, desk, servers, settings, IN_FLIGHT)
        self.places: dict[str, TopicPartitionState] = {}
        self.polled: dict[str, TopicPartitionState] = {}  # topic partitions with a pending poll

    def poll(self, request: Request) -> None:
        """Start a poll. If the request has an offset, seek there and read to the end of the log."""
        if request.key not in self.places:
            self.places[request.key] = TopicPartitionState()
            if self.settings.auto_offset_reset == "latest":
                self.places[request.key].go_to(NOWHERE)
        place = self.places[request.key]
        poll = Poll(request.id, request.value is not None)
        if poll.to_end:
            place.go_to(request.value)
        else:
            wait = self.settings.poll_timeout_us + sample_wakeup_delay_us(self.owner)
            self.owner.later(wait, self._time_is_up, place, poll)
        place.polls.append(poll)
        self.polled[request.key] = place
        self._return(place)
        self.act()

    def _time_is_up(self, place: TopicPartitionState, poll: Poll) -> None:
        """End a poll that has received no record.

        The leader holds a fetch for up to fetch.max.wait.ms if it has nothing new, so its answer
        may arrive just after the poll has ended. The outcome then waits for that answer."""
        self.act()
        if poll not in place.polls:
            return
        place.polls.remove(poll)
        settings, due_in_us = self.settings, place.answer_due - self.elapsed
        patience_us = due_in_us + max(settings.poll_timeout_us, settings.fetch_max_wait_us)
        # If the leader may hold the fetch for much longer, its silence does not indicate a failure.
        if poll.reached_leader or (place.asking and due_in_us > settings.poll_timeout_us):
            self._end_empty_poll(poll, True)
        elif place.asking and patience_us > 0:
            place.undecided.append(poll)
            self.owner.later(patience_us, self._give_up, place, poll)
        else:
            self._end_empty_poll(poll, False)

    def _give_up(self, place: TopicPartitionState, poll: Poll) -> None:
        place.undecided.remove(poll)
        self._end_empty_poll(poll, False)

    def _end_empty_poll(self, poll: Poll, reached_leader: bool) -> None:
        if reached_leader:
            self.desk.done(poll.request, "ok", poll.found, None)
        else:
            self.desk.done(poll.request, "fail", None, "timeout")

    def _end_request(self, place: TopicPartitionState, reached_leader: bool) -> None:
        """Note that the request in flight has ended, and decide the polls that waited for it."""
        place.asking = False
        for poll in place.polls:
            poll.reached_leader = reached_leader
        while place.undecided:
            poll = place.undecided.pop(0)
            self.owner.cancel_later(self._give_up, place, poll)
            self._end_empty_poll(poll, reached_leader)

    def act(self) -> None:
        """Try to fetch each topic partition that has a pending poll, no buffered records and no
        request in flight.
        """
        self.net.poll()
        for name, place in list(self.polled.items()):
            if not place.polls:
                del self.polled[name]
            elif not place.asking and not place.fetched:
                self._fetch(name, place)
        self.refresh()

    def _fetch(self, name: str, place: TopicPartitionState) -> None:
        leader = self.leader(name)
        if leader is None:
            return
        if self.elapsed < place.again:
            self.net.wake_in(place.again - self.elapsed)
        elif self.net.ready(leader[0]):
            place.asking = True
            place.answer_due = self.elapsed
            for poll in place.polls:
                self.desk.asks(poll.request, leader[0])
            if place.epoch != NO_EPOCH and place.checked < leader[1]:
                then = partial(self._check, name, place, leader)
                self.net.ask(leader[0], then, AskEpochEnd, name, leader[1], place.epoch)
            else:
                place.answer_due += self.settings.fetch_max_wait_us
                then = partial(self._take, name, place, place.next, leader)
                about = name, place.next, leader[1], self.settings.fetch_max_wait_us
                self.net.ask(leader[0], then, Consume, *about)

    def _check(
        self, name: str, place: TopicPartitionState, leader: Leader, answer: EpochEnd | None
    ) -> None:
        """Move the consumer back if the new leader's log was truncated
        (maybeCompleteValidation).
        """
        self._end_request(place, answer is not None and not answer.error)
        if answer is None or answer.error:
            self._fail(place)
            return
        place.checked = leader[1]
        if answer.end < place.offset:
            place.go_to(answer.end, answer.epoch)

    def _take(
        self,
        name: str,
        place: TopicPartitionState,
        offset: int,
        leader: Leader,
        answer: Consumed | None,
    ) -> None:
        """Handle the response to a fetch from `offset`: buffer its records, or react to its
        error.
        """
        self._end_request(place, answer is not None and answer.error in ("", OUT_OF_RANGE))
        if answer is None or answer.error in (NOT_LEADER, UNKNOWN_EPOCH):
            if answer is not None:
                self.hear_leader(name, answer.leader, answer.leader_epoch)
            self._fail(place)
        elif answer.error == OUT_OF_RANGE:
            place.go_to(
                0 if self.settings.auto_offset_reset == "earliest" else answer.high_watermark
            )
        elif answer.error:
            self.hear_leader(name, answer.leader, answer.leader_epoch)
            self._fail(place)
        elif offset == place.next:
            place.checked = leader[1]
            place.fetched += [
                (at, batch.epoch, value)
                for batch in answer.batches
                for at, value in enumerate(batch.values, batch.offset)
                if offset <= at < answer.high_watermark
            ]
            self._return(place, answer.high_watermark)

    def _fail(self, place: TopicPartitionState) -> None:
        place.again = self.elapsed + self.settings.retry_backoff_us
        self.wants_metadata = True

    def _return(self, place: TopicPartitionState, end: int = -1) -> None:
        """Deliver buffered records to the pending polls, oldest poll first.

        `end` is the high watermark if it is known, at which a poll that reads to the end completes.
        """
        while place.polls and (place.fetched or place.polls[0].to_end):
            poll = place.polls[0]
            most = len(place.fetched) if poll.to_end else self.settings.max_poll_records
            records, place.fetched = place.fetched[:most], place.fetched[most:]
            if records:
                place.offset, place.epoch = records[-1][0] + 1, records[-1][1]
            poll.found += [[at, value] for at, _, value in records]
            if poll.to_end and not 0 <= end <= place.offset:
                return
            place.polls.pop(0)
            self.desk.done(poll.request, "ok", poll.found, None)
