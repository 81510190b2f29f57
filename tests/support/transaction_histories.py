"""Generate random histories of transactions, and check their isolation level by brute force.

`MODES` lists the isolation behaviours of the store that generates a history. In the mode `lying`, a
read sometimes uses an arbitrary earlier state. `KINDS` lists the workloads: list appends, registers
with unique values, registers with repeated values, and registers with version numbers.
"""

import random
from collections.abc import Sequence
from typing import Any

from capray.record.record import Operation

MODES = ("serializable", "snapshot", "old snapshot", "no conflicts", "committed", "lying")
KINDS = ("lists", "registers", "repeating", "versions")
State = dict[int, Any]


class Store:
    """A small multi-version store that executes random transactions.

    `states` holds the state after each commit. A register is (value,) or (value, version), and a
    list is the tuple of its elements.
    """

    def __init__(self, seed: int, kind: str, mode: str, keys: int) -> None:
        self.rng, self.kind, self.mode, self.keys = random.Random(seed), kind, mode, keys
        self.states: list[State] = [{}]
        self.count = 0

    def step(self, snapshot: int, own_steps: list[list[Any]]) -> list[Any]:
        """Return a random next read or write for a transaction that has executed `own_steps`."""
        rng, key = self.rng, self.rng.randrange(self.keys)
        self.count += 1
        # These modes do not detect conflicts, so a read after the transaction's own append could
        # return a list that is never committed. The transaction appends again instead.
        is_blind = self.mode in MODES[3:5] and any(
            step[:2] == ["append", key] for step in own_steps
        )
        if rng.random() < 0.5 or is_blind:
            repeats = self.kind in ("repeating", "versions")
            value = rng.randrange(2) if repeats else self.count
            version = [self.count] * (self.kind == "versions")
            return ["append" if self.kind == "lists" else "w", key, value, *version]
        seen = self.states[-1 if self.mode == "committed" else snapshot]
        if self.mode == "lying" and rng.random() < 0.3:
            seen = rng.choice(self.states)
        found = _apply_steps(seen, own_steps).get(key)
        if self.kind == "lists":
            return ["r", key, list(found or ())]
        return ["r", key, *(found or (None, None)[: 1 + (self.kind == "versions")])]

    def commit(self, snapshot: int, own_steps: list[list[Any]]) -> str:
        """Try to commit a transaction, and return `ok`, `fail` or `info` (unknown outcome)."""
        written_keys = {step[1] for step in own_steps if step[0] != "r"}
        checked_keys = (
            {step[1] for step in own_steps}
            if self.mode == "serializable" and written_keys
            else written_keys
        )
        has_conflict = any(
            self.states[-1].get(key) != self.states[snapshot].get(key) for key in checked_keys
        )
        draw = self.rng.random()
        if draw < 0.05 or (has_conflict and self.mode in MODES[:3]):
            return "fail"
        if draw > 0.1:
            for step in own_steps if self.kind == "versions" else ():
                if step[0] == "w":
                    step.append(self.states[-1].get(step[1], (None, None))[1])
            self.states.append(_apply_steps(self.states[-1], own_steps))
        return "info" if draw < 0.15 else "ok"


def _apply_steps(state: State, steps: Sequence[list[Any]]) -> State:
    """Return a copy of `state` with the writes and appends of `steps` applied."""
    state = dict(state)
    for verb, key, *rest in steps:
        if verb != "r":
            state[key] = (*state.get(key, ()), rest[0]) if verb == "append" else tuple(rest[:2])
    return state


def history(
    seed: int, kind: str, mode: str, count: int, clients: int = 3, keys: int = 2
) -> list[Operation]:
    """Return `count` transactions that concurrent clients executed on a `Store`."""
    store, ops, now = Store(seed, kind, mode, keys), list[Operation](), 0
    running: dict[int, tuple[Operation, int]] = {}
    while len(ops) < count or running:
        client, now = store.rng.randrange(clients), now + 1
        if client in running:
            op, snapshot = running[client]
            if not op.value or (len(op.value) < 4 and store.rng.random() < 0.6):
                op.value.append(store.step(snapshot, op.value))
                continue
            op.type = store.commit(snapshot, op.value)  # type: ignore[assignment]
            op.complete = None if op.type == "info" else now
            del running[client]
        elif len(ops) < count:
            unknown = {"key": None, "result": None, "complete": None, "type": "info"}
            ops.append(Operation(process=client, f="txn", value=[], invoke=now, **unknown))  # type: ignore[arg-type]
            lag = store.rng.randrange(3) * (mode == "old snapshot")
            running[client] = ops[-1], max(0, len(store.states) - 1 - lag)
    return ops


def blind_write_history(seed: int, count: int = 4, keys: int = 3) -> list[Operation]:
    """Return concurrent blind writes and reads of them, which do not reveal the order of writes."""
    rng = random.Random(seed)
    writes = [[["w", key, at] for key in rng.sample(range(keys), 2)] for at in range(count)]
    written = [step for own_steps in writes for step in own_steps]
    reads = [[["r", *step[1:]] for step in rng.sample(written, 2)] for _ in range(count - 1)]
    concurrent: dict[str, Any] = {
        "key": None,
        "result": None,
        "invoke": 0,
        "complete": 1,
        "type": "ok",
    }
    return [
        Operation(process=at, f="txn", value=steps, **concurrent)
        for at, steps in enumerate(rng.sample(writes + reads, 2 * count - 1))
    ]


def _is_consistent_with(op: Operation, seen: State, latest: State) -> bool:
    """Return whether a transaction read from `seen` and overwrote the versions in `latest`."""
    for number, (verb, key, *rest) in enumerate(op.value):
        expected = _apply_steps(seen, op.value[:number]).get(key)
        if verb == "r" and op.type == "ok":
            returned = tuple(rest[0]) if isinstance(rest[0], list) else tuple(rest)
            if returned != expected and (expected or any(part is not None for part in returned)):
                return False
        if len(rest) == 3 and latest.get(key, (None, None))[1] != rest[2]:
            return False
    return True


def satisfies_by_brute_force(ops: Sequence[Operation], level: str) -> bool:
    """Decide by brute force whether a history satisfies the isolation level `level`.

    It does if, in some commit order, each transaction reads the state just before its commit. Under
    snapshot isolation, a transaction may read an earlier state, provided that no transaction in
    between wrote a key that it writes.
    """
    committed = {i for i, op in enumerate(ops) if op.type == "ok"}

    def is_before(earlier: Operation, later: Operation) -> bool:
        respects_real_time = "strict" in level or (
            "session" in level and earlier.process == later.process
        )
        return respects_real_time and (earlier.complete or 0) < later.invoke

    def extend(order: list[int], states: list[State]) -> bool:
        remaining = committed - {*order}
        for i, op in enumerate(ops) if remaining else ():
            if i in order or op.type == "fail" or any(is_before(ops[j], op) for j in remaining):
                continue
            written_keys, at = {step[1] for step in op.value if step[0] != "r"}, len(order)
            while not _is_consistent_with(op, states[at], states[-1]):
                at -= 1
                concurrent_keys = (
                    {step[1] for step in ops[order[at]].value if step[0] != "r"}
                    if at >= 0
                    else written_keys
                )
                if (
                    at < 0
                    or "snapshot" not in level
                    or written_keys & concurrent_keys
                    or is_before(ops[order[at]], op)
                ):
                    break
            else:
                if extend([*order, i], [*states, _apply_steps(states[-1], op.value)]):
                    return True
        return not remaining

    return extend([], [{}])
