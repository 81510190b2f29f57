"""Clients on other machines, at one Redis server and its Sentinel: Redis 7.0, commands GET,
SET, INCRBY, EVAL; "Sentinel client spec", "Distributed Locks with Redis".

Decides: what this server answers by itself.  May not know: which server a client should ask.
- `primary` is SENTINEL get-master-addr-by-name. `masters` and `replicas` are SENTINEL MASTERS and
  SENTINEL REPLICAS, without the servers that this Sentinel holds for down.
- A compare-and-set is a script, which nothing interrupts.
- SET ... PX is replicated with the instant at which the key ends, by the primary's clock (PXAT;
  t_string.c, setGenericCommand). A replica holds that against its own (db.c, lookupKey), and
  deletes the key when the primary does (expireIfNeeded).
- Simplified: the primary deletes a key at that very instant, not with its next activeExpireCycle; a
  promoted replica deletes none, and answers by its clock that it is gone.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from capray.policies.common.expiring_keys import ENDING, ENDS, apply_lock_request, unexpired_value
from capray.policies.redis.messages import REFUSED
from capray.replica import Request

if TYPE_CHECKING:
    from capray.policies.redis.replica import Redis
    from capray.policies.redis.sentinel import Sentinel

DIFFERS = "the value differs"
NO_NUMBER = "ERR value is not an integer or out of range"


def _masters(sentinel: Sentinel) -> list[int]:
    down = sentinel.o_down or sentinel.redis[sentinel.master].s_down
    return [] if down else [sentinel.master]


def _replicas(sentinel: Sentinel) -> list[int]:
    return [
        each.node
        for each in sentinel.redis
        if sentinel.watches(each.node) and each.node != sentinel.master and not each.s_down
    ]


SENTINEL: dict[str, Callable[[Sentinel], Any]] = {
    "primary": lambda sentinel: sentinel.current_master,
    "masters": _masters,
    "replicas": _replicas,
}


def handle_remote_request(redis: Redis, request: Request) -> None:
    """Answer a call at once: a server asks nobody."""
    stored = redis.server.read(request.key)
    held, f = unexpired_value(stored, redis.now), request.f
    if f in SENTINEL:
        redis.reply(request.id, "ok", SENTINEL[f](redis.sentinel))
        return
    if not redis.server.is_running:
        redis.reply(request.id, "fail", None, REFUSED)
        return
    if f == "read":
        redis.tell_client(redis.reply, request.id, "ok", held)
        return
    value, refusal, result = request.value, None, None
    if f == "cas":
        expected, value = request.value
        refusal = None if held == expected else DIFFERS
    elif f == "increment":
        if isinstance(held, str):
            refusal = NO_NUMBER
        else:
            result = value = (held or 0) + request.value
    elif f == "write-for":
        value = (request.value[0], redis.now + request.value[1], ENDS)
    elif f in ("acquire", "release"):
        value, refusal = apply_lock_request(f, stored, value, redis.now)
    error = refusal or redis.server.write(request.key, value)
    if f == "write-for" and error is None:
        redis.later(request.value[1], expire, redis, request.key)
    outcome = "ok" if error is None else "fail"
    redis.tell_client(redis.reply, request.id, outcome, result, error)


def expire(redis: Redis, key: str) -> None:
    """The primary deletes a key whose time is up: later where its clock was set back since."""
    held = redis.server.read(key)
    if held is None:
        return
    if unexpired_value(held, redis.now) is None:
        redis.server.write(key, None)
    elif isinstance(held, ENDING) and held[-1] == ENDS:
        redis.later(held[1] - redis.now, expire, redis, key)
