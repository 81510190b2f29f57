"""This library models a MongoDB driver for remote clients. It follows PyMongo 4 and the drivers'
specifications.

The driver monitors all members and sends writes to the primary of the latest election. The driver
sends reads according to `read_preference`. After a network error or a change of primary, the driver
retries a request once. A request to an unreachable member waits until that member's monitor times
out, which takes 20 to 30 s by default. The clients on the nodes use the same driver, so the
implementation is in capray/policies/mongodb/driver.py.

Simplifications:

- A connection pool has no size limit, and all requests of a client form one session.
- The driver measures a member's round-trip time once per connection. The driver picks one of the
  nearest members at random, whereas a real driver picks the less busy of two members.
"""

from typing import Any

from capray.policies.clients.base import Library
from capray.policies.mongodb.connections import PeerConnections
from capray.policies.mongodb.driver import Driver
from capray.policies.mongodb.settings import ClientSettings
from capray.replica.messages import Request


class MongoClient(Library):
    """A remote client that passes its requests and its network events to a MongoDB driver."""

    name = "mongodb"
    claims = (
        "The driver monitors all members and uses the most recently elected primary. It retries an "
        "operation once after an error, and notices an unresponsive member after 20 to 30 s "
        "(MongoDB's driver specifications)."
    )
    Settings = ClientSettings

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.lines = PeerConnections(self)
        self.driver = Driver(self, self.lines, self.settings, self.tell)
        self.driver.asks = self.server_of_request.__setitem__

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


LIBRARIES = (MongoClient,)
