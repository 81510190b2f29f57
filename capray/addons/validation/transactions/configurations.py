"""The scenarios that recreate each measurement of a real PostgreSQL in measurements.toml.

`CONFIGURATIONS` maps the label of each configuration to its scenario. The functions above it build the
scenarios for the six parts of the study.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

from capray.replica import SECOND as S

Plain = dict[str, Any]
Given = Mapping[str, Any]
# The real hosts shared one machine. A statement's round trip took 0.2 ms, a COMMIT took 0.5 to 0.8
# ms, and TCP's first retransmission timeout was 0.21 s.
LOCAL: Plain = {
    "link": {
        "floor_us": 50,
        "latency": {"shape": "exponential", "mean_us": 50},
        "one_kernel": True,
        "rto_us": 204_000,
    },
    "disk": {"shape": "lognormal", "median_us": 500, "sigma": 0.3},
    "quiet": 0,
}
# A client pauses for 20 ms on average after each transfer.
BUSY: Plain = {"keys": 10, "rate": 50, "read_share": 0, "arrivals": "blocking"}


class Configuration(NamedTuple):
    """One measured configuration: its part of the study, its server settings and its scenario
    fields.
    """

    part: str
    settings: Plain
    base: Plain
    seconds: float
    nodes: int = 1


def _constant(us: int) -> Plain:
    return {"shape": "constant", "value_us": us}


# ---- Eight clients on a healthy server -----------------------------------------------------------
def _bank(style: str, isolation: str, accounts: int = 10, **settings: Any) -> Configuration:
    base = {"clients": [{"count": 8}], "workload": {**BUSY, "keys": accounts}}
    base["transactions"] = {"style": style}
    return Configuration("bank", {"isolation": isolation, **settings}, {**LOCAL, **base}, 12)


def _on_call(isolation: str) -> Configuration:
    base = {"clients": [{"count": 8}], "workload": {"rate": 18}}  # This rate makes four shifts.
    base["transactions"] = {"work": "on_call"}
    return Configuration("on call", {"isolation": isolation}, {**LOCAL, **base}, 12)


# ---- A client becomes unresponsive ---------------------------------------------------------------
SILENT_AT_US = 4_200_000  # The client has updated two rows at 1 s.
HOLDER, OTHERS, BLOCKER = 1, (2, 3), 4  # The host numbers of the clients.
NONE: Given = {}
NEVER, FOR_GOOD = "1h", -1
WATCHED_S = 3120  # The real sessions were observed for this long.
# A link has only one retransmission timeout. If the server retransmits, use the server's timeout,
# which is one jiffy longer (capray/policies/common/transactions/session_timeouts.py).
BY_SERVER: Plain = {**LOCAL["link"], "rto_us": 208_000}


def _silent(
    cut_s: int, server: Given = NONE, client: Given = NONE, blocked_s: int = 0, **base: Any
) -> Configuration:
    """Build a configuration in which a client that holds row locks is partitioned for `cut_s` seconds.

    If `cut_s` is 0 there is no partition, and with `FOR_GOOD` the partition never heals. Unless
    `client` sets another pause, the client sends COMMIT one second after the partition begins. With
    `blocked_s`, the client is idle until just before the partition, and another client then blocks
    its second UPDATE for that many seconds.
    """

    def pays(machine: int, at: str, rows: str) -> Plain:
        return {"at": at, "node": machine, "f": "pay", "key": rows, "value": 1}

    think, wanted = ("3.1s", "4.15s") if blocked_s else ("0s", "3s")
    requests = [pays(HOLDER, "1s", "a,b"), *(pays(other, wanted, "a,c") for other in OTHERS)]
    cut = {"shape": "unplug", "nodes": [HOLDER], "at_us": SILENT_AT_US, "for_us": max(0, cut_s) * S}
    scenario = {
        "workload": {"rate": 0, "deadline": base.pop("deadline", "1s")},
        "transactions": {"style": "in_place", "think": 0},
        "clients": [
            {"name": "holder", "settings": {"think": think, "pause": "4.2s", **client}},
            {"name": "other", "count": 2, "settings": {"retry": "refused", "tries": 99}},
            {"name": "blocker", "settings": {"pause_us": SILENT_AT_US + blocked_s * S}},
        ],
        "requests": requests + ([pays(BLOCKER, "0s", "b,d")] if blocked_s else []),
        "faults": [cut] if cut_s else [],
    }
    return Configuration("silence", dict(server), {**LOCAL, **scenario, **base}, WATCHED_S)


def _keepalives(idle: int, interval: int, prefix: str = "tcp_") -> Plain:
    values = {"idle": f"{idle}s", "interval": f"{interval}s", "count": 3}
    return {f"{prefix}keepalives_{name}": value for name, value in values.items()}


def _slow_commit(cut_s: int, **client: Any) -> Configuration:
    """Build a configuration whose COMMIT is sent 1 s before the partition and needs 2 s for its disk write."""
    return _silent(cut_s, {}, {"pause": "2.2s", **client}, disk=_constant(2 * S), link=BY_SERVER)


# ---- A partition during COMMIT -------------------------------------------------------------------
TRIES, APART_US = 100, 50_000


def _at_commit(to_cut_us: int, on_us: int, pause_us: int = 0) -> Configuration:
    """Build a configuration in which each client makes one transfer and is partitioned for 3 s near COMMIT.

    The partition begins between 0.15 COMMIT durations before the COMMIT is sent and the same time
    after its response. The broken link is `to_cut_us` from the client and `on_us` from the server.
    A simulated partition drops all messages in flight, so each direction is modelled as ending at
    the broken link, and a pause stands for the rest of the previous response's trip. One real
    attempt in six took four more round trips (17 of 110 in the saved run), so every sixth client is
    partitioned that much earlier.
    """
    trip, there_us, back_us = 2 * (to_cut_us + on_us), to_cut_us, 2 * on_us
    pause_us += to_cut_us
    commit = trip + 500 + 150  # Add the disk write and a process wake-up.
    # The COMMIT follows the connection attempt, the startup packet and three statements.
    cut = 4 * back_us + 3 * (there_us + back_us) + pause_us + commit * 115 // 100
    starts = [S + number * APART_US for number in range(TRIES)]
    how = {"style": "in_place", "think": 0, "jitter_us": commit * 130 // 100, "pause_us": pause_us}
    scenario = {
        "link": {
            "floor_us": 0,
            "latency": _constant(back_us),
            "by_class": {"write": _constant(there_us)},
        },
        "disk": _constant(500),
        "quiet": 0,
        "workload": {"rate": 0},
        "transactions": {**how, "retry": "blindly", "tries": 2, "tcp_user_timeout": "2s"},
        "clients": [{"count": TRIES}],
        "requests": [
            {"at_us": at, "node": machine, "f": "pay", "key": f"a{machine},b{machine}", "value": 1}
            for machine, at in enumerate(starts, 1)
        ],
        "faults": [
            {
                "shape": "unplug",
                "nodes": [machine],
                "at_us": at + cut - (4 * trip if machine % 6 == 0 else 0),
                "for": "3s",
            }
            for machine, at in enumerate(starts, 1)
        ],
    }
    return Configuration("COMMIT", {"lock_timeout": "1s"}, scenario, 15)


# ---- Long forks ----------------------------------------------------------------------------------
# On the busy real machine, a read took 0.8 ms and a COMMIT took 3 ms.
CROWDED: Plain = {
    "link": {"floor_us": 0, "latency": {"shape": "exponential", "mean_us": 400}},
    "disk": {"shape": "lognormal", "median_us": 1000, "sigma": 1},
}


def _forks(commit: str, names: str, standbys: int = 1, quick: bool = False) -> Configuration:
    """Build a configuration in which four clients increment counters and two read at each of two servers.

    The writers pause for 3 ms and the readers for 1.8 ms. With `quick`, the real processes had
    priority over all other work, and they paused for 2 ms and 1 ms.
    """
    reads = {"count": 2, "rate": 1000 if quick else 550, "read_share": 1}
    scenario = {
        **LOCAL,
        **({} if quick else CROWDED),
        "workload": {**BUSY, "keys": 4, "rate": 500 if quick else 330},
        "transactions": {"work": "counters", "target_session_attrs": "any"},
        "clients": [
            {"name": "writer", "count": 4, "knows": [0]},
            {"name": "at the primary", "knows": [0], **reads},
            {"name": "at the standby", "knows": [1], **reads},
        ],
    }
    settings: Plain = {"standbys": list(range(1, standbys + 1)), "synchronous_commit": commit}
    settings |= {"synchronous_standby_names": names, "busy": not quick}
    return Configuration("fork", settings, scenario, 1 if quick else 4, 1 + standbys)


# ---- Failover ------------------------------------------------------------------------------------
FAILS_AT_US = 2 * S


def _failover(killed: bool = False, cancels: str = "0s", **settings: Any) -> Configuration:
    """Build a configuration in which an operator promotes the standby 5 s after the primary fails.

    The real promotion took 0.23 s. After a kill, the 5 s began 0.1 s after the clients noticed it.
    A real transfer took 22 ms on the busy machine, so each of its four statements takes 4 ms, and
    clients pause for 11.5 ms. In the eight saved runs, the last transfers began at 24.4 s, and
    transfers that were still waiting a second later were ended, as in the simulation.
    """
    timeouts = {"tcp_user_timeout": "2s", "keepalives_idle": "1s", "keepalives_interval": "1s"}
    fault = {"kind": "crash-process", "nodes": [0]} if killed else {"shape": "0|1"}
    sides = [{"name": "new side", "beside": 1}, {"name": "old side", "beside": 0}]
    scenario = {
        "link": {"floor_us": 0, "latency": {"shape": "exponential", "mean_us": 2000}},
        "disk": CROWDED["disk"],
        "workload": {**BUSY, "rate": 87},
        "transactions": {"style": "in_place", "in_order": True, "think": 0, "balance": 10**6}
        | {"cancel_after": cancels, **timeouts},
        "clients": [{**side, "count": 4} for side in sides[: 1 if killed else 2]],
        "faults": [{**fault, "at_us": FAILS_AT_US}],
    }
    promoted = FAILS_AT_US + (100_000 if killed else 0) + 5_230_000
    settings |= {"standby": 1, "promote_at_us": promoted, "after_promotion": "alone"}
    return Configuration("failover", settings, {**LOCAL, **scenario}, FAILS_AT_US / S + 24.4, 2)


COMMITTED, REPEATABLE, SERIALIZABLE = "read-committed", "repeatable-read", "serializable"
IDLE = "idle_in_transaction_session_timeout"
KILLED: Plain = {"patient": False, "pause": NEVER}
GIVES_UP: Plain = {"tcp_user_timeout": "10s"}
CONFIGURATIONS = {
    "read, write; read committed": _bank("read_then_write", COMMITTED),
    "read, write; repeatable read": _bank("read_then_write", REPEATABLE),
    "read, write; serializable": _bank("read_then_write", SERIALIZABLE),
    "read, write; serializable, scans": _bank("read_then_write", SERIALIZABLE, plan="scan"),
    "in place; read committed": _bank("in_place", COMMITTED),
    "in place; serializable": _bank("in_place", SERIALIZABLE),
    "FOR UPDATE; read committed": _bank("for_update", COMMITTED),
    "FOR UPDATE; 100 accounts": _bank("for_update", COMMITTED, accounts=100),
    "FOR UPDATE; repeatable read": _bank("for_update", REPEATABLE),
    "on call; read committed": _on_call(COMMITTED),
    "on call; serializable": _on_call(SERIALIZABLE),
    "cut 20 s": _silent(20),
    "cut 60 s": _silent(60),
    "cut 300 s": _silent(300),
    "cut for good": _silent(FOR_GOOD),
    "cut for good; keepalives 70 s": _silent(FOR_GOOD, _keepalives(40, 10), {"pause": NEVER}),
    "cut 20 s; idle 10 s": _silent(20, {IDLE: "10s"}, link=BY_SERVER),
    "cut 60 s; idle 10 s": _silent(60, {IDLE: "10s"}, link=BY_SERVER),
    "cut 20 s; keepalives 25 s": _silent(20, _keepalives(10, 5)),
    "cut 60 s; keepalives 25 s": _silent(60, _keepalives(10, 5)),
    "cut 60 s; user time-out 10 s": _silent(60, GIVES_UP),
    "cut 60 s; lock_timeout 5 s": _silent(60, {"lock_timeout": "5s"}),
    "killed": _silent(0, {}, KILLED, deadline="3.2s"),
    "killed in a statement": _silent(0, {}, KILLED, 9, deadline="3.2s"),
    "cut 20 s, killed": _silent(20, {}, KILLED, deadline="4.2s"),
    "no power for 20 s": _silent(20, {}, {"pause": NEVER}),
    "no power; keepalives 25 s": _silent(20, _keepalives(10, 5), {"pause": NEVER}),
    "cut in a statement": _silent(FOR_GOOD, {}, {}, 1),
    "cut in a statement; keepalives 11 s": _silent(FOR_GOOD, _keepalives(5, 2), {}, 1),
    "cut in a statement; user time-out 10 s": _silent(FOR_GOOD, GIVES_UP, {}, 1),
    "cut 20 s; the client gives up": _silent(20, {}, GIVES_UP),
    "cut 20 s; the client gives up, idle 30 s": _silent(20, {IDLE: "30s"}, GIVES_UP),
    "cut for good; the client's keepalives": _silent(FOR_GOOD, {}, _keepalives(10, 5, "")),
    "cut in COMMIT": _slow_commit(FOR_GOOD),
    "cut in COMMIT; the client's keepalives": _slow_commit(FOR_GOOD, **_keepalives(10, 5, "")),
    "cut 20 s in COMMIT": _slow_commit(20),
    "near": _at_commit(25, 25),
    "near, after a pause": _at_commit(25, 25, 100_000),
    "cut halfway": _at_commit(5000, 5000),
    "cut halfway, after a pause": _at_commit(5000, 5000, 100_000),
    "cut at the server": _at_commit(10_000, 25),
    "asynchronous": _forks("on", ""),
    "synchronous": _forks("on", "*"),
    "synchronous, quick": _forks("on", "*", quick=True),
    "remote_apply": _forks("remote_apply", "*"),
    "remote_apply, quick": _forks("remote_apply", "*", quick=True),
    "ANY 1 of 2": _forks("on", "ANY 1 (1, 2)", 2),
    "ANY 2 of 2": _forks("on", "ANY 2 (1, 2)", 2),
    "failover, asynchronous": _failover(),
    "failover, asynchronous; idle 2 s": _failover(idle_in_transaction_session_timeout="2s"),
    "failover, asynchronous; killed": _failover(killed=True),
    "failover, synchronous": _failover(synchronous=True),
    "failover, synchronous; clients cancel": _failover(cancels="2s", synchronous=True),
    "failover, remote_write": _failover(synchronous=True, synchronous_commit="remote_write"),
}
