"""Run a schedule of SQL statements from several sessions against one simulated MySQL server.

A step such as `As1=11` names a session, a statement, a row and a value. The statements are `r`
(SELECT), `x` (SELECT FOR UPDATE), `s` (set), `w` (set to the value read plus n), `p` (add in place),
`i` (insert), `C` (COMMIT), `R` (ROLLBACK) and `K` (KILL QUERY). Rows 1 to 4 start as 10, 20, 30 and
40, and other rows do not exist. In the resulting trace, `~` marks a step that waited, `>` precedes
the value read, and `!` precedes an error number.
"""

import re
from collections import defaultdict, deque
from typing import Any

from capray.policies.common.transactions import messages as sql
from capray.policies.mysql.replica import MySql
from capray.replica.testing import FakeLink
from capray.scenario.parse_settings import settings_of

KINDS = {
    "r": sql.SELECT, "x": sql.FOR_UPDATE, "s": sql.SET, "w": sql.SET, "p": sql.ADD,
    "i": sql.INSERT, "C": sql.COMMIT, "R": sql.ROLLBACK,
}  # fmt: skip
INITIAL = {"1": 10, "2": 20, "3": 30, "4": 40}


class WithSessions(MySql):
    """Node 1 runs the steps. A session sends its next step when the previous step has ended."""

    MESSAGES = (*MySql.MESSAGES, *sql.MESSAGES)

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.trace: list[str] = []
        self.queues: dict[str, deque[int]] = defaultdict(deque)
        self.read: dict[tuple[str, str], int] = {}
        self.numbers: dict[str, int] = {}
        self.victims: set[str] = set()
        if self.node == 1:
            self.handlers |= {sql.Opened: lambda src, message: None, sql.Outcome: self.on_outcome}

    def on_connected(self, peer: int, name: str = "") -> None:
        if self.node == 0:  # node 1 must not reset the server's probes of its sessions
            super().on_connected(peer, name)

    def on_request(self, request: Any) -> None:
        session = request.key[0]
        if session not in self.numbers:
            self.numbers[session] = ord(session) * 100
            self.send_named(0, session, sql.Open(session))
        if request.key[1] == "K":
            self.send_named(0, session, sql.Interrupt(session))
        elif session not in self.victims:
            self.queues[session].append(len(self.trace))
            self.trace.append(request.key)
            if len(self.queues[session]) == 1:
                self.send_next(session)

    def send_next(self, session: str) -> None:
        step = self.trace[self.queues[session][0]]
        kind, row, value = re.fullmatch(r".(.)(\d*)=?(\d*)", step).groups()
        amount = int(value or 0) + (self.read[session, row] if kind == "w" else 0)
        rows = {row: INITIAL.get(row, sql.ABSENT)} if row else {}
        statement = sql.Statement(session, self.numbers[session], KINDS[kind], rows, amount)
        self.send_named(0, session, statement)
        self.numbers[session] += kind in "CR"
        if kind == "R":
            self.queues[session].popleft()
        else:
            self.later(50_000, self.mark_waiting, session)

    def mark_waiting(self, session: str) -> None:
        self.trace[self.queues[session][0]] += "~"

    def on_outcome(self, src: int, outcome: sql.Outcome) -> None:
        session = outcome.session
        position = self.queues[session].popleft()
        self.cancel_later(self.mark_waiting, session)
        for _, row, value, *_ in (step for step in outcome.steps if step[0] == "r"):
            self.read[session, row] = value
            self.trace[position] += f">{str(value).lower()}"
        if outcome.error:
            self.trace[position] += f"!{outcome.error.split()[0]}"
        if outcome.error == sql.MYSQL_DEADLOCK:
            self.victims.add(session)
        elif self.queues[session]:
            self.send_next(session)


def run_schedule(steps: str, **settings: Any) -> tuple[str, str]:
    """Return the trace of `steps`, which are 0.1 s apart, and the final rows.

    The step `.` waits for one minute. The session that loses a deadlock sends no further step.
    """
    link = FakeLink(WithSessions, 2, settings_of(MySql, {"replication": "none", **settings}))
    for step in steps.split():
        if step != ".":
            link.request(1, "read", step)
        link.run_for(60_000_000 if step == "." else 100_000)
    written = {
        row: link.replica(0).peek(row) for row in link.replica(0).server.innodb.table.versions
    }
    final = " ".join(f"{row}={value}" for row, value in sorted((INITIAL | written).items()))
    return " ".join(link.replica(1).trace), final
