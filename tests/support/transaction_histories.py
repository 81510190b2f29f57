"""Random histories of a little store of transactions, and a judge that tries every order."""

from __future__ import annotations

import random
from collections.abc import Sequence
from typing import Any

from capray.record.record import Operation

MODES = ("serializable", "snapshot", "old snapshot", "no conflicts", "committed", "lying")
KINDS = ("lists", "registers", "repeating", "versions")
State = dict[int, Any]


class Store:
    """`states`: after each commit. A row is (value, version); a list is a tuple."""

    def __init__(self, seed: int, kind: str, mode: str, keys: int) -> None:
        self.dice, self.kind, self.mode, self.keys = random.Random(seed), kind, mode, keys
        self.states: list[State] = [{}]
        self.count = 0

    def step(self, snapshot: int, own: list[list[Any]]) -> list[Any]:
        dice, key = self.dice, self.dice.randrange(self.keys)
        self.count += 1
        # without locks a list that has one's own append is one that will never be
        is_blind = self.mode in MODES[3:5] and any(one[:2] == ["append", key] for one in own)
        if dice.random() < 0.5 or is_blind:
            repeats = self.kind in ("repeating", "versions")
            value = dice.randrange(2) if repeats else self.count
            version = [self.count] * (self.kind == "versions")
            return ["append" if self.kind == "lists" else "w", key, value, *version]
        seen = self.states[-1 if self.mode == "committed" else snapshot]
        if self.mode == "lying" and dice.random() < 0.3:
            seen = dice.choice(self.states)
        found = applied(seen, own).get(key)
        if self.kind == "lists":
            return ["r", key, list(found or ())]
        return ["r", key, *(found or (None, None)[: 1 + (self.kind == "versions")])]

    def commit(self, snapshot: int, own: list[list[Any]]) -> str:
        wrote = {step[1] for step in own if step[0] != "r"}
        watched = {step[1] for step in own} if self.mode == "serializable" and wrote else wrote
        is_late = any(self.states[-1].get(key) != self.states[snapshot].get(key) for key in watched)
        luck = self.dice.random()
        if luck < 0.05 or (is_late and self.mode in MODES[:3]):
            return "fail"
        if luck > 0.1:
            for step in own if self.kind == "versions" else ():
                if step[0] == "w":
                    step.append(self.states[-1].get(step[1], (None, None))[1])
            self.states.append(applied(self.states[-1], own))
        return "info" if luck < 0.15 else "ok"


def applied(state: State, steps: Sequence[list[Any]]) -> State:
    state = dict(state)
    for verb, key, *rest in steps:
        if verb != "r":
            state[key] = (*state.get(key, ()), rest[0]) if verb == "append" else tuple(rest[:2])
    return state


def history(
    seed: int, kind: str, mode: str, count: int, clients: int = 3, keys: int = 2
) -> list[Operation]:
    store, ops, now = Store(seed, kind, mode, keys), list[Operation](), 0
    running: dict[int, tuple[Operation, int]] = {}
    while len(ops) < count or running:
        who, now = store.dice.randrange(clients), now + 1
        if who in running:
            op, snapshot = running[who]
            if not op.value or (len(op.value) < 4 and store.dice.random() < 0.6):
                op.value.append(store.step(snapshot, op.value))
                continue
            op.type = store.commit(snapshot, op.value)  # type: ignore[assignment]
            op.complete = None if op.type == "info" else now
            del running[who]
        elif len(ops) < count:
            unknown = {"key": None, "result": None, "complete": None, "type": "info"}
            ops.append(Operation(process=who, f="txn", value=[], invoke=now, **unknown))  # type: ignore[arg-type]
            lag = store.dice.randrange(3) * (mode == "old snapshot")
            running[who] = ops[-1], max(0, len(store.states) - 1 - lag)
    return ops


def riddle(seed: int, count: int = 4, keys: int = 3) -> list[Operation]:
    """Blind writes, and reads of any of them, all at once: nothing tells the order of the writes."""
    dice = random.Random(seed)
    writes = [[["w", key, at] for key in dice.sample(range(keys), 2)] for at in range(count)]
    written = [step for own in writes for step in own]
    reads = [[["r", *step[1:]] for step in dice.sample(written, 2)] for _ in range(count - 1)]
    at_once: dict[str, Any] = {
        "key": None,
        "result": None,
        "invoke": 0,
        "complete": 1,
        "type": "ok",
    }
    return [
        Operation(process=at, f="txn", value=steps, **at_once)
        for at, steps in enumerate(dice.sample(writes + reads, 2 * count - 1))
    ]


def _fits(op: Operation, seen: State, latest: State) -> bool:
    """Whether its reads found what they would have, and its writes replaced what they say."""
    for number, (verb, key, *rest) in enumerate(op.value):
        found = applied(seen, op.value[:number]).get(key)
        if verb == "r" and op.type == "ok":
            told = tuple(rest[0]) if isinstance(rest[0], list) else tuple(rest)
            if told != found and (found or any(one is not None for one in told)):
                return False
        if len(rest) == 3 and latest.get(key, (None, None))[1] != rest[2]:
            return False
    return True


def holds(ops: Sequence[Operation], level: str) -> bool:
    """Some order of commits gives each read what it found: of the state before its transaction, or
    under snapshot isolation of an earlier one since which nobody wrote what that writes."""
    must = {i for i, op in enumerate(ops) if op.type == "ok"}

    def is_before(one: Operation, other: Operation) -> bool:
        is_bound = "strict" in level or ("session" in level and one.process == other.process)
        return is_bound and (one.complete or 0) < other.invoke

    def extend(order: list[int], states: list[State]) -> bool:
        left = must - {*order}
        for i, op in enumerate(ops) if left else ():
            if i in order or op.type == "fail" or any(is_before(ops[j], op) for j in left):
                continue
            mine, at = {step[1] for step in op.value if step[0] != "r"}, len(order)
            while not _fits(op, states[at], states[-1]):
                at -= 1
                theirs = (
                    {step[1] for step in ops[order[at]].value if step[0] != "r"}
                    if at >= 0
                    else mine
                )
                if (
                    at < 0
                    or "snapshot" not in level
                    or mine & theirs
                    or is_before(ops[order[at]], op)
                ):
                    break
            else:
                if extend([*order, i], [*states, applied(states[-1], op.value)]):
                    return True
        return not left

    return extend([], [{}])
