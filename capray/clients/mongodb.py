"""A MongoDB driver on a machine of its own, as PyMongo 4 is set.

Decides: nothing; capray/policies/mongodb has the driver, for it stands beside members, too.
May not know: who leads.
"""

from __future__ import annotations

from typing import Any

from capray.clients.base import Library
from capray.policies.mongodb.connections import PeerConnections
from capray.policies.mongodb.driver import Driver
from capray.policies.mongodb.settings import ClientSettings
from capray.replica.messages import Request


class MongoClient(Library):
    """One application."""

    name = "mongodb"
    claims = (
        "listens to all members, goes to the primary of the latest election, and tries once more "
        "after an error; silence is noticed after 20 to 30 s (MongoDB's driver specifications)"
    )
    Settings = ClientSettings

    def __init__(self, *given: Any) -> None:
        super().__init__(*given)
        self.lines = PeerConnections(self)
        self.driver = Driver(self, self.lines, self.settings, self.tell)
        self.driver.asks = self.asked.__setitem__

    def on_start(self) -> None:
        self.driver.start(self.servers)

    def choose(self, request: Request) -> None:
        self.driver.ask(request)

    def go_to(self, server: int, request: Request) -> None:
        self.driver.ask(request)

    def on_message(self, src: int, message: Any) -> None:
        self.lines.answered(src, message)

    def on_connected(self, peer: int, name: str = "") -> None:
        self.lines.connected(peer, name)

    def on_disconnected(self, peer: int, name: str = "") -> None:
        self.lines.disconnected(peer, name)

    def forget(self, request: int) -> int | None:
        self.driver.forget(request)
        return super().forget(request)
