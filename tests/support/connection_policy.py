"""A policy that opens, uses and closes named connections as a test directs."""

from typing import Any

from capray.replica import Message, Replica, Request
from capray.replica.testing import FakeLink


class TextMessage(Message, frozen=True):
    """A message that carries only text."""

    text: str


class Caller(Replica):
    """A replica that calls the method which each request names, and logs its events in `heard`.

    A request's key is the peer. Its value is the method's name followed by the other arguments.
    """

    name = "caller"
    MESSAGES = (TextMessage,)

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.heard: list[tuple[Any, ...]] = []

    def on_request(self, request: Request) -> None:
        effect, *arguments = request.value
        getattr(self, effect)(int(request.key), *arguments)

    def on_message(self, src: int, message: Any) -> None:
        self.heard.append((self.now, message.text))

    def on_connected(self, peer: int, name: str = "") -> None:
        self.heard.append((self.now, "connected", peer, name))

    def on_disconnected(self, peer: int, name: str = "") -> None:
        self.heard.append((self.now, "disconnected", peer, name))


def call_on_node(link: FakeLink, node: int, peer: int, *effect: Any) -> None:
    """Make `node` call a method for `peer`. `effect` is the method's name and other arguments."""
    link.request(node, "do", str(peer), effect)
