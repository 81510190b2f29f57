"""Measurements of transactions on a real PostgreSQL 15.18, and the known simulation differences.

The measurements were made for capray with psycopg 3.3, libpq 18 and Linux 6.18. Each number is the
median of three to nine runs. Each host was a network namespace on one machine with two cores, which
was busy with other work. A network partition dropped every packet.

The tables leave out counts that only reflect that machine's speed, two failovers during a bulk
load, and single statements of a killed client. The real runs only sampled negative balances (2
accounts, with a minimum of -49). The tables instead use the one run whose operations were saved,
counted after every commit as in the simulation.
"""

from __future__ import annotations

from capray.plain_tables import parse_named_entries, table_lines

MEASURES = {
    "done": "completed transfers (%)",
    "refused": "serialization failures, SQLSTATE 40001 (%)",
    "poor": "transfers with insufficient funds (%)",
    "deadlocks": "deadlocks per 1,000 attempts",
    "lost_updates": "lost updates per 1,000 completed transfers",
    "money": "net money created",
    "below_zero": "maximum number of negative accounts",
    "lowest": "lowest balance",
    "waited_ms": "mean wait for row locks (ms)",
    "longest_wait": "longest wait for a row lock (s)",
    "nobody": "rounds with nobody on call (%)",
    "others_go_on": "time from the fault until blocked clients proceed (s)",
    "client_hears": "time from the fault until the client gets a result (s)",
    "others_refused": "lock timeouts of the blocked clients",
    "is_done": "whether the client's transfer committed (1 or 0)",
    "paid_twice": "interrupted COMMITs that were paid twice (%)",
    "retry_waits": "retries that were blocked by the old session (%)",
    "forks": "long forks per 1,000 commits",
    "missed": "stale reads at the standby (%)",
    "gone": "lost acknowledged transfers",
    "gone_new_side": "lost acknowledged transfers on the standby's side",
    "old_last": "time of the old primary's last acknowledgement (s)",
    "half_gone": "accounts with a partial transfer",
    "unknown": "COMMITs with an unknown outcome",
    "gap": "longest time without a transfer (s)",
}
# The first line of each table names its metrics. `-` means not measured, and `never` means that the
# event did not happen within 52 minutes or before the run ended.
TABLES = """
setting | done refused poor deadlocks lost_updates money below_zero lowest waited_ms longest_wait
read, write; read committed | 87 0 13 2.0 740 2312 0 - 15.5 1.0
read, write; repeatable read | 41 30 29 0.0 0 0 0 - 0.2 0.0
read, write; serializable | 41 30 29 0.4 0 0 0 - 2.9 1.0
read, write; serializable, scans | 23 50 27 0.0 0 0 0 - 0.1 0.0
in place; read committed | 70 0 30 0.8 - 0 3 -114 6.4 1.0
in place; serializable | 42 30 28 0.0 - 0 0 - 0.1 0.0
FOR UPDATE; read committed | 66 0 31 16.9 0 0 0 - 93.9 2.0
FOR UPDATE; 100 accounts | 71 0 29 0.0 0 0 0 - 0.8 0.0
FOR UPDATE; repeatable read | 40 42 17 1.1 0 0 0 - 10.4 1.0

setting | nobody refused
on call; read committed | 61 0
on call; serializable | 0 61

setting | others_go_on client_hears others_refused is_done
cut 20 s | 27.8 27.8 - 1
cut 60 s | 107.5 108 - 1
cut 300 s | 334.8 335 - 1
cut for good | never 939 - 0
cut for good; keepalives 70 s | 69.4 - - 0
cut 20 s; idle 10 s | 6.8 20.4 - 0
cut 60 s; idle 10 s | 6.7 62.5 - 0
cut 20 s; keepalives 25 s | 22.2 22.2 - 0
cut 60 s; keepalives 25 s | 22.2 108 - 0
cut 60 s; user time-out 10 s | 107.5 108 - 1
cut 60 s; lock_timeout 5 s | 107.5 108 21 1
killed | 0.1 - - 0
killed in a statement | 9.0 - - 0
cut 20 s, killed | 27.8 - - 0
no power for 20 s | never - - 0
no power; keepalives 25 s | 22.2 - - 0
cut in a statement | 945.1 never - 0
cut in a statement; keepalives 11 s | 944.4 never - 0
cut in a statement; user time-out 10 s | 11.5 never - 0
cut 20 s; the client gives up | never 11.4 - 0
cut 20 s; the client gives up, idle 30 s | 26.8 11.4 - 0
cut for good; the client's keepalives | never 939 - 0
cut in COMMIT | 1.0 never - 1
cut in COMMIT; the client's keepalives | 1.0 24.5 - 1
cut 20 s in COMMIT | 1.0 28.3 - 1

setting | paid_twice retry_waits
near | 89 0
near, after a pause | 76 21
cut halfway | 52 0
cut halfway, after a pause | 40 40
cut at the server | 3 0

setting | forks missed
asynchronous | 1.9 47.3
synchronous | 1.7 0.7
synchronous, quick | 0.0 0.0
remote_apply | 7.6 0.0
remote_apply, quick | 0.3 0.0
ANY 1 of 2 | 3.8 7.8
ANY 2 of 2 | 2.5 0.2

setting | gone gone_new_side old_last half_gone unknown gap
failover, asynchronous | 7 0 0.12 0 1 6.9
failover, asynchronous; idle 2 s | 2894 0 24.4 0 1 6.9
failover, asynchronous; killed | 0 0 - 0 0 5.4
failover, synchronous | 0 0 - 0 3 6.9
failover, synchronous; clients cancel | 15 0 23.9 0 2 6.9
failover, remote_write | 0 0 - 0 2 6.9
"""
NEVER = "never"


def _medians(table: str) -> dict[str, dict[str, str]]:
    (_, measures), *lines = table_lines(table)
    return {
        setting: {
            name: median for name, median in zip(measures.split(), cells.split()) if median != "-"
        }
        for setting, cells in lines
    }


# The medians by configuration and metric. They stay text, because their digits give the precision.
MEDIANS = {name: row for table in TABLES.split("\n\n") for name, row in _medians(table).items()}
# The medians outside the range of 16 trials. Each entry has a metric, its configurations and a
# reason.
DIFFERENCES = """
waited_ms | read, write; read committed: A deadlock blocks all clients for a second. The real runs
  had 1 to 12 deadlocks and mean waits of 3 to 52 ms, or 0.6 ms without deadlocks. Two transfers can
  deadlock only between their two UPDATEs. Waiting for a CPU lengthens that window, and simulated
  processes do not wait for a CPU in this configuration.
waited_ms | FOR UPDATE; 100 accounts: The real runs counted every statement of 3 ms or more as a
  wait. In the saved run, 0.13 ms of the 0.71 ms came from transfers whose rows no other client
  held.
done | FOR UPDATE; read committed: The difference is one percentage point of 400 to 900 transfers.
  The real runs had 66 to 68%.
others_go_on | cut 60 s; idle 10 s: The real partition began 3.26 s after the last statement, and
  the simulated partition begins after 3.2 s. The lock was held for 10.0 s in both.
others_go_on | killed: The real 0.05 s include the time to kill the process, which takes no time in
  the simulation.
paid_twice | near: The difference is one percentage point of 87 COMMITs. The real runs had 86 to
  92%.
forks | asynchronous | remote_apply: Long forks depend on how long processes wait for a CPU. The
  simulation uses one distribution for that wait, which was measured on another day. The real runs
  ranged from 0.4 to 8.7.
missed | asynchronous | synchronous | ANY 1 of 2 | ANY 2 of 2: In the simulation, one WAL replay in
  25 waits 4 ms for a CPU while the readers continue. On the single real machine, all processes
  waited together. Stalls of 3 ms or more, in which no client got a response, filled 12 to 41% of
  the real time but only 1% of the simulated time.
"""
WHY = {
    (setting, where.partition(" | ")[0]): why
    for where, why in parse_named_entries(DIFFERENCES)
    for setting in where.split(" | ")[1:]
}
