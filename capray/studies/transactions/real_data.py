"""What a real PostgreSQL 15.18 did with transactions, and why a simulated number differs.

Source: runs made for capray, three to nine of each setting; psycopg 3.3 with libpq 18, Linux 6.18.
Each host was a network namespace on one machine of two cores that was busy with other work; a cut
drops every packet. The numbers are medians. Left out are counts that only say how fast that
machine was, two failovers beside a bulk load, and single statements of a client that is killed.
Balances below zero were only sampled there (2 accounts, -49 at the lowest): in their place stands
what the one run whose operations were kept gives, counted after every commit as here.
"""

from __future__ import annotations

from capray.plain_tables import parse_named_entries, table_lines

MEASURES = {
    "done": "done, %",
    "refused": "refused (40001), %",
    "poor": "too poor, %",
    "deadlocks": "deadlocks in 1,000",
    "lost_updates": "lost updates in 1,000 done",
    "money": "money from nothing",
    "below_zero": "most accounts below zero",
    "lowest": "the lowest balance",
    "waited_ms": "waited for rows, ms each",
    "longest_wait": "the longest wait, s",
    "nobody": "nobody on call, % of rounds",
    "others_go_on": "others go on, s after the cut",
    "client_hears": "the client hears, s after the cut",
    "others_refused": "others are refused",
    "is_done": "its transfer is done",
    "paid_twice": "of those cut at COMMIT paid twice, %",
    "retry_waits": "their retry waits for the old session, %",
    "forks": "forked pairs in 1,000 commits",
    "missed": "the standby's answers that miss a commit, %",
    "gone": "confirmed transfers that are gone",
    "gone_new_side": "of them on the standby's side",
    "old_last": "the old primary's last confirmation, s",
    "half_gone": "accounts with half a transfer",
    "unknown": "COMMITs given up",
    "gap": "the longest time without a transfer, s",
}
# Each table begins with its measures. -: not measured; never: not within 52 minutes, or the run.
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
        setting: {name: one for name, one in zip(measures.split(), told.split()) if one != "-"}
        for setting, told in lines
    }


# setting -> measure -> the median as it is written, which says how exactly it is known
MEDIANS = {name: row for table in TABLES.split("\n\n") for name, row in _medians(table).items()}
# Where 16 trials differ: the measure, its settings, and why.
DIFFERENCES = """
waited_ms | read, write; read committed: a deadlock costs everybody a second. The real runs had 1 to
  12, and waits of 3 to 52 ms; without them it is 0.6 ms. Two meet only between their two UPDATEs,
  which a process that waits for a processor draws out; here none does
waited_ms | FOR UPDATE; 100 accounts: there any statement of 3 ms or more counted as a wait. In the
  run that was kept, 0.13 ms of 0.71 are of transfers whose rows nobody else had
done | FOR UPDATE; read committed: one point, of 400 to 900 transfers: the real runs had 66 to 68
others_go_on | cut 60 s; idle 10 s: the real cut came 3.26 s after the last statement, here 3.2 s;
  the lock was held for 10.0 s in both
others_go_on | killed: 0.05 s, counted from before the process was killed; here that takes no time
paid_twice | near: one point, of 87 COMMITs: the real runs had 86 to 92
forks | asynchronous | remote_apply: they depend on how long processes wait for a processor. Here
  that is one distribution, measured on another day. The real runs spread from 0.4 to 8.7
missed | asynchronous | synchronous | ANY 1 of 2 | ANY 2 of 2: one replay in 25 waits 4 ms for a
  processor here, while readers go on. On the one real machine all waited together: no client had an
  answer for 3 ms or more during 12 to 41 % of the time, here during 1 %
"""
WHY = {
    (setting, where.partition(" | ")[0]): why
    for where, why in parse_named_entries(DIFFERENCES)
    for setting in where.split(" | ")[1:]
}
