"""Client-side handling of locks that are keys with a TTL, as in redis-py and Cassandra recipes.

Several libraries inherit from `RenewedLocks`. The server's side is in
capray/policies/common/expiring_keys.py.

- If another client holds a lock, the request is repeated after `retry`.
- The holder renews its lock three times per TTL. It counts the TTL on its own clock from the time
  of its request, like the validity time of Redlock, and gives the lock up if no renewal succeeds.
- Each lock is a key with its own TTL, so a client that loses one lock keeps its other locks.
- A paused client cannot give its lock up, so it may still count as the holder after the TTL.
"""

from functools import partial
from typing import Any

from msgspec.structs import replace

from capray.policies.clients.base import Library, Time
from capray.policies.clients.messages import Answer
from capray.policies.common.expiring_keys import HELD
from capray.replica.messages import Request, Settings

TIME_IS_UP = "its time is up, and it could not be renewed"


class RenewedSettings(Settings, frozen=True):
    """The settings of locks that have a time to live.

    ttl: The time to live of a lock. The default of 10 s is chosen for capray.
    retry: The pause before a lock is requested again. redis-py calls it sleep, and its default is
        0.1 s.
    """

    ttl_us: Time = 10_000_000
    retry_us: Time = 100_000


class RenewedLocks(Library):
    """The base class of client libraries whose locks expire unless they are renewed."""

    Settings = RenewedSettings
    settings: Any

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.since: dict[str, int] = {}  # when each lock was last requested or renewed

    def place(self, request: Request) -> None:
        """Route a request to the appropriate server. Subclasses must implement this."""
        raise NotImplementedError

    def choose(self, request: Request) -> None:
        self.place(self._signed(request))

    def go_to(self, server: int, request: Request) -> None:
        self.call(server, self._signed(request))

    def _signed(self, request: Request) -> Request:
        """Return the request with the owner, and for an acquire the TTL, that a lock request needs.

        An acquire also records its start time, and a release cancels the lock's timers.
        """
        if request.f == "acquire":
            self.since[request.key] = self.now
            return replace(request, value=(self.node, self.settings.ttl_us))
        if request.f == "release":
            self.cancel_later(self._give_up, request.key)
            self.cancel_later(self._renew, request.key)
            return replace(request, value=self.node)
        return request

    def on_answer(self, server: int, request: Request, answer: Answer) -> None:
        """Report a response, start the timers of a granted lock, or retry a rejected lock
        request.
        """
        if request.f == "acquire" and answer.outcome == "ok":
            left = self.since[request.key] + self.settings.ttl_us - self.now
            self.later(left, self._give_up, request.key)
            self.later(self.settings.ttl_us // 3, self._renew, request.key)
        elif (
            request.f == "acquire"
            and request.id not in self.then
            and (request.to < 0 or answer.error == HELD)  # a fixed server's other errors are final
        ):
            self.ask_again(request)
            return
        self.tell(request, answer.outcome, answer.value, answer.error)

    def ask_again(self, request: Request) -> None:
        """Schedule another attempt to acquire a lock after the `retry` pause."""
        self.later(self.settings.retry_us, self._try_again, request.id)

    def _renew(self, lock: str) -> None:
        if lock in self.held:
            self.later(self.settings.ttl_us // 3, self._renew, lock)
            number = self.number(partial(self._renewed, lock))
            self.choose(Request(number, "acquire", lock, None, 0))

    def _renewed(self, lock: str, outcome: str, value: Any, error: str | None) -> None:
        if error == HELD:
            self.lose_lock(lock, TIME_IS_UP)

    def _give_up(self, lock: str) -> None:
        self.cancel_later(self._renew, lock)
        self.lose_lock(lock, TIME_IS_UP)
