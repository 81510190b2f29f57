"""The request and response messages between a remote client and a server."""

from typing import Any

from capray.replica.messages import READ, RESPONSE, WRITE, Message, Request


class Call(Message, frozen=True, tag="client:call"):
    """A remote client's request to a server, with an ID that the client has assigned."""

    request: Request

    @property
    def kind(self) -> int:  # type: ignore[override]
        """Return the message class that the network uses for this request, READ or WRITE."""
        return READ if self.request.f == "read" else WRITE


class Answer(Message, frozen=True, tag="client:answer"):
    """A server's response to request `id`, with the outcome "ok", "fail" or "info" (unknown)."""

    kind = RESPONSE
    id: int
    outcome: str
    value: Any = None
    error: str | None = None


MESSAGES: tuple[type[Message], ...] = (Call, Answer)
