"""A policy that opens, uses and closes named connections as a test directs."""

from __future__ import annotations

from typing import Any

from capray.replica import Message, Replica, Request
from capray.replica.testing import FakeLink


class Word(Message, frozen=True):
    text: str


class Caller(Replica):
    """Does what requests say: key = the peer, value = an effect and what it takes."""

    name = "caller"
    MESSAGES = (Word,)

    def __init__(self, *given: Any) -> None:
        super().__init__(*given)
        self.heard: list[tuple[Any, ...]] = []

    def on_request(self, request: Request) -> None:
        effect, *about = request.value
        getattr(self, effect)(int(request.key), *about)

    def on_message(self, src: int, message: Any) -> None:
        self.heard.append((self.now, message.text))

    def on_connected(self, peer: int, name: str = "") -> None:
        self.heard.append((self.now, "connected", peer, name))

    def on_disconnected(self, peer: int, name: str = "") -> None:
        self.heard.append((self.now, "disconnected", peer, name))


def act(link: FakeLink, node: int, peer: int, *effect: Any) -> None:
    link.request(node, "do", str(peer), effect)
