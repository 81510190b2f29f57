"""The messages between a client's machine and a server.

Decides: the form of a question and of its answer.
May not know: stores, libraries.
"""

from __future__ import annotations

from typing import Any

from capray.replica.messages import READ, RESPONSE, WRITE, Message, Request


class Call(Message, frozen=True, tag="client:call"):
    """A client asks a server; its machine has numbered the request."""

    request: Request

    @property
    def kind(self) -> int:  # type: ignore[override]
        """Its class for the network."""
        return READ if self.request.f == "read" else WRITE


class Answer(Message, frozen=True, tag="client:answer"):
    """The server's answer to request `id`, in a history's terms."""

    kind = RESPONSE
    id: int
    outcome: str
    value: Any = None
    error: str | None = None


MESSAGES: tuple[type[Message], ...] = (Call, Answer)
