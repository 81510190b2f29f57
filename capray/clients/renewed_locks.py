"""Locks that are keys with a time to live, as redis-py's Lock and Cassandra recipes have them.

Decides: how often a lock is asked for, when it is renewed, until when its holder may count on it.
May not know: which server is asked, what a server makes of it
(capray/policies/common/expiring_keys.py).
- A lock that another holds is asked for again after `retry`.
- Its holder renews it each third of its time, and counts that time from when it asked, by its own
  clock ("validity time" of the Redlock algorithm). If no renewal succeeds, it gives the lock up
  then.
- A machine that stands still does not.
"""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace

from capray.clients.base import Library, Time
from capray.clients.messages import Answer
from capray.policies.common.expiring_keys import HELD
from capray.replica.messages import Request, Settings

TIME_IS_UP = "its time is up, and it could not be renewed"


class RenewedSettings(Settings, frozen=True):
    """Settings of locks with a time to live.

    ttl: a lock's time to live; microseconds; by choice 10 s
    retry: pause before a lock is asked for again; redis-py: sleep, 0.1 s
    """

    ttl_us: Time = 10_000_000
    retry_us: Time = 100_000


class RenewedLocks(Library):
    """A library whose locks run out."""

    Settings = RenewedSettings
    settings: Any

    def __init__(self, *given: Any) -> None:
        super().__init__(*given)
        self.since: dict[str, int] = {}  # when each lock held, or asked for, was last asked for

    def place(self, request: Request) -> None:
        """Ask the server that this request is for."""
        raise NotImplementedError

    def choose(self, request: Request) -> None:
        self.place(self._signed(request))

    def go_to(self, server: int, request: Request) -> None:
        self.call(server, self._signed(request))

    def _signed(self, request: Request) -> Request:
        """Locks are asked for with who asks, and for how long."""
        if request.f == "acquire":
            self.since[request.key] = self.now
            return replace(request, value=(self.node, self.settings.ttl_us))
        if request.f == "release":
            self.never(self._give_up, request.key)
            self.never(self._renew, request.key)
            return replace(request, value=self.node)
        return request

    def on_answer(self, server: int, request: Request, answer: Answer) -> None:
        """A lock is got, renewed, or asked for again."""
        if request.f == "acquire" and answer.outcome == "ok":
            left = self.since[request.key] + self.settings.ttl_us - self.now
            self.later(left, self._give_up, request.key)
            self.later(self.settings.ttl_us // 3, self._renew, request.key)
        elif (
            request.f == "acquire"
            and request.id not in self.then
            and (request.to < 0 or answer.error == HELD)  # else that server never will
        ):
            self.ask_again(request)
            return
        self.tell(request, answer.outcome, answer.value, answer.error)

    def ask_again(self, request: Request) -> None:
        """Try for a lock once more, a little later."""
        self.later(self.settings.retry_us, self._try_again, request.id)

    def _renew(self, lock: str) -> None:
        if lock in self.held:
            self.later(self.settings.ttl_us // 3, self._renew, lock)
            self.choose(Request(self.number(self._renewed), "acquire", lock, None, 0))

    def _renewed(self, outcome: str, value: Any, error: str | None) -> None:
        if error == HELD:
            self.lose_locks(TIME_IS_UP)

    def _give_up(self, lock: str) -> None:
        self.never(self._renew, lock)
        self.lose_locks(TIME_IS_UP)
