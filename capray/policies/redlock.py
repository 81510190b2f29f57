"""Redis servers that know nothing of each other, as the Redlock algorithm asks for: "Distributed
Locks with Redis" (Redis documentation), "The Redlock algorithm".

Decides: what one server answers, by its own clock and its own memory.
May not know: other servers; their clients (capray/clients/redlock.py).
- What a crash takes depends on `appendonly`: without it a server comes back empty, and gives a lock
  again that somebody holds.
- No store of its own, so it stands in no table: `policy = "capray.policies.redlock:Servers"`, with
  clients whose library is `redlock`.
"""

from __future__ import annotations

from typing import Any

from capray.policies.common.expiring_keys import apply_lock_request
from capray.replica import Replica, Request, Settings


class RedlockSettings(Settings, frozen=True):
    """Settings of each server.

    appendonly: what was answered is on disk first (appendfsync always); redis.conf: no
    """

    appendonly: bool = False


class Servers(Replica):
    """One of the servers."""

    name = "redlock"
    claims = "independent servers: a lock is whose a majority of them says (Redis documentation)"
    Settings = RedlockSettings
    settings: RedlockSettings

    def __init__(self, node: int, nodes: int, settings: Any, stream: Any) -> None:
        super().__init__(node, nodes, settings, stream)
        self.rows: dict[str, Any] = {}

    @classmethod
    def answers(cls, settings: Any) -> tuple[str, ...]:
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
