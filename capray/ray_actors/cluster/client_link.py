"""Watch the link of a `ray://` connection while an engine uses it.

Ray's client blocks without a word while its link is down, which can last minutes if the packets are
only dropped. A thread therefore pings the head, reports a silence, and finally makes the blocked
calls fail. Every question to Ray also costs a round trip on this link, so another thread asks the
questions whose answers may be slightly stale.
"""

import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from typing import Any, cast

from capray.ray_actors.cluster.ray_internals import RayClient

GRACE_VARIABLE = "RAY_CLIENT_RECONNECT_GRACE_PERIOD"
# The client and the head wait this long for a lost link. Ray's default of 30 s is too short for a
# router's restart, but a long wait keeps the CPUs of an abandoned sweep reserved.
GRACE_S = 90
PING_EVERY_S = 1.0
PING_TIMEOUT_S = 4.0
OLDEST_ANSWER_S = 10.0  # `recent_answer` waits for a new answer instead of returning an older one.


class ClientLink:
    """The link of one Ray client, which is watched until `close`."""

    def __init__(
        self, client: RayClient, may_abort: bool, report_silence: Callable[[float], None]
    ) -> None:
        """Start the thread that pings the head node through `client`.

        After each unanswered ping, `report_silence` receives the seconds since the last answer.
        `may_abort` says whether capray may give up a silent connection. It is false if the user's
        program has made the connection.
        """
        self.client = client
        self.may_abort = may_abort
        self.report_silence = report_silence
        self.is_silent = False
        self._answers: dict[Callable[..., Any], tuple[float, Any]] = {}
        self._questions: dict[Callable[..., Any], Future[None]] = {}
        self._closed = threading.Event()
        self._scope = ExitStack()
        self._scope.enter_context(client.tolerate_outages(self._closed))
        self._background = self._scope.enter_context(ThreadPoolExecutor(1))
        threading.Thread(target=self._watch, daemon=True).start()

    def _watch(self) -> None:
        last_answer = time.monotonic()
        while not self._closed.wait(PING_EVERY_S):
            if self.client.has_ended:
                self.client.abort()  # Some calls would otherwise retry without end.
                return
            self.is_silent = not self.client.ping(PING_TIMEOUT_S)
            if not self.is_silent:
                last_answer = time.monotonic()
            elif not self._closed.is_set():
                silence_s = time.monotonic() - last_answer
                self.report_silence(silence_s)
                if silence_s > self.client.grace_s:
                    self.abort_if_silent()

    def abort_if_silent(self) -> None:
        """Make all calls to Ray fail at once if the last ping got no answer.

        Nothing happens if the user's program has made the connection.
        """
        if self.is_silent and self.may_abort:
            self.client.abort()

    def explains(self, error: BaseException) -> bool:
        """Return whether the loss of the link has caused `error`.

        Ray raises many types of error for a lost link, so any error counts once the connection has
        ended.
        """
        return self.client.has_ended or self.client.is_transport_error(error)

    def recent_answer[Answer](self, question: Callable[..., Answer], *arguments: object) -> Answer:
        """Return a recent result of `question(*arguments)`, and refresh it in the background.

        The call blocks only if there is no result yet, or if the result is older than
        `OLDEST_ANSWER_S`.
        """

        def ask() -> None:
            answer = question(*arguments)
            self._answers[question] = time.monotonic(), answer

        known = self._answers.get(question)
        if known is None or time.monotonic() - known[0] > OLDEST_ANSWER_S:
            ask()  # This also raises any error that keeps occurring in the background.
        elif question not in self._questions or self._questions[question].done():
            self._questions[question] = self._background.submit(ask)
        return cast(Answer, self._answers[question][1])

    def close(self) -> None:
        """Stop watching. The connection stays open unless the link is down."""
        self.abort_if_silent()
        self._closed.set()
        self._scope.close()
