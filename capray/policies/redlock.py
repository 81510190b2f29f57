"""Independent Redis servers for the Redlock algorithm ("Distributed Locks with Redis" in the Redis
documentation).

Each server grants a lock from its own memory and by its own clock, and never talks to the other
servers. The client in redis/client_redlock.py collects the majority. Without
`appendonly`, a crashed server restarts empty and can grant a lock that another client still holds.

These servers are not a replicated database, so the table of policies does not list them. Use
`policy = "capray.policies.redlock:Servers"` with clients whose library is `redlock`.
"""

from typing import Any

from capray.policies.common.expiring_keys import apply_lock_request
from capray.replica import Replica, Request, Settings


class RedlockSettings(Settings, frozen=True):
    """The settings of each Redlock server.

    appendonly: Whether a server syncs a change to disk before it responds, like `appendonly yes`
        with `appendfsync always`. The default is false, as in redis.conf.
    """

    appendonly: bool = False


class Servers(Replica):
    """One of the independent Redis servers that Redlock clients ask for a lock."""

    name = "redlock"
    claims = (
        "The Redis servers are independent and do not replicate. A client holds a lock if a "
        "majority of the servers has granted it (Redis documentation)."
    )
    Settings = RedlockSettings
    settings: RedlockSettings

    def __init__(self, node: int, nodes: int, settings: RedlockSettings, stream: Any) -> None:
        super().__init__(node, nodes, settings, stream)
        self.rows: dict[str, Any] = {}

    @classmethod
    def answers(cls, settings: RedlockSettings) -> tuple[str, ...]:
        return "acquire", "release"

    def peek(self, key: str) -> Any:
        return self.rows.get(key)

    def on_restart(self, journal: list[Any]) -> None:
        self.rows = dict(journal)

    def on_request(self, request: Request) -> None:
        held, value, refusal = self.rows.get(request.key), request.value, None
        if request.f == "read":
            self.reply(request.id, "ok", held)
            return
        if request.f in ("acquire", "release"):
            value, refusal = apply_lock_request(request.f, held, value, self.now)
        if refusal is None:
            self.rows[request.key] = value
            if self.settings.appendonly:
                self.persist((request.key, value))
        self.reply(request.id, "ok" if refusal is None else "fail", None, refusal)
