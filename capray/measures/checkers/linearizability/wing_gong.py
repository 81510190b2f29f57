"""Search for a linearization of one object's operations, for any model.

This is the depth-first search that Knossos and Porcupine also use. It builds a linearization by
placing one operation after another, and backtracks if no operation is legal. The search can be
paused and resumed, so that several keys can share a budget.

Sources: Wing and Gong 1993; Lowe, "Testing for linearizability", 2017 (caching of visited
configurations); Gibbons and Korach 1997 (the problem is NP-complete, which is why there is a
budget).

A configuration consists of the calls placed so far and the object's state. Completed calls are
numbered in order of completion, and the code uses these short names:

- `p` is the first completed call that is not placed yet.
- `mask` has bit k set if call p + k is placed.
- `used` has a bit for each placed `info` call (a call with an unknown outcome).
- `s` is the number of the current state. `prev` is the previous state if the last placed call was
  an `info` call, and -1 otherwise.
- `c` is a class, which is a group of calls that behave identically in every state. `rows[s][c]` is
  the next state, or -1 if the class is illegal in state `s`.
- `opens[p]` is the bit mask of the enabled calls, which were invoked by the time p completed. Only
  an enabled call may be placed next. `clean` masks hold pure calls, which never change the state,
  and `dirty` masks hold the other calls.

Seven reductions prune the search. Each is safe because, if any linearization exists, one exists
that the reduction keeps:

(a) An enabled pure call that is legal is placed at once, because it cannot affect other calls. This
does not apply to a write of the current value, which may be needed later to restore that value.

(b) Among the enabled calls of one class, only the call that completed first is tried, because the
calls can be swapped in a linearization. `info` calls come last.

(c) The search succeeds as soon as all completed calls are placed.

(d) A configuration is skipped if one with the same `p`, `mask` and state and a subset of its `used`
calls has been visited.

(e) An `info` call is placed only if it changes the outcome of the next call.

(f) A branch ends if call p needs a particular state and no enabled call produces that state.

(g) A branch ends if a pure call can no longer become legal (`Model.lost`) and no call that could
revive it can be placed before it.

Reductions (b), (d) and (e) can be combined because each preserves a linearization with the fewest
`info` calls.
"""

from collections.abc import Sequence
from sys import getsizeof
from typing import Any

from capray.measures.checkers.specs.base import (
    ANY,
    ILLEGAL,
    SAME,
    Call,
    Model,
    State,
    keep_call_unchanged,
    never_lost,
)
from capray.measures.checkers.value_equality import PLAIN, canonical
from capray.measures.checkers.verdict import LONG_AGO_US, Status
from capray.record.record import Operation

_Timed = tuple[int, int | None, int]  # invocation, completion or None, class
_ANYTHING = -1  # A pseudo-class for resets that are not examined. It revives every call.
_NEAR = 8  # The number of upcoming reads that reduction (g) considers.
# The number of `used` masks per position and state that reduction (d) tests for subsets. Further
# masks are recognized only if they recur exactly.
_MOST_COMPARED = 48
_MOST_MASKED = 20_000  # Above this number of calls, no bit masks per class are built.
_MOST_PAIRS = 4_000_000  # The limit on completed calls times resets that reduction (g) compares.
_FEW = 64  # Up to this number of classes, transitions are precomputed as lists.
# An entry of the search stack: (whether only the alternatives to call p remain to be tried, p,
# mask, s, used, prev).
Config = tuple[bool, int, int, int, int, int]


class TransitionRow(dict[int, int]):
    """A map from call class to next state for one state, which asks the model for each entry on
    first use.
    """

    __slots__ = ("classes", "state")

    def __init__(self, classes: TransitionTable, state: int) -> None:
        super().__init__()
        self.classes = classes
        self.state = state

    def __missing__(self, call: int) -> int:
        classes = self.classes
        after = classes.model.step(classes.states[self.state], classes.calls[call])
        answer = self[call] = -1 if after is ILLEGAL else classes.number(after)
        return answer


class TransitionTable:
    """A cache of a model's transitions, which numbers the states and the classes of equivalent
    calls.
    """

    def __init__(self, model: Model) -> None:
        self.model = model
        self.prepared = model.prepare is not keep_call_unchanged
        self.held_bytes = 0
        self.calls: list[Call] = []
        self.pure: list[bool] = []
        self.needs: list[Any] = []
        self.gives: list[Any] = []
        self.shapes = True
        self.ids: dict[Any, int] = {}
        self.by_call: dict[Any, int] = {}
        self.states: list[State] = []
        self.numbers: dict[State, int] = {}
        self.rows: list[Any] = []
        self.losses: dict[tuple[int, int], bool] = {}

    def of(self, f: str, value: Any, result: Any, known: bool, key: Any) -> int:
        """Return the number of the class to which a call belongs, creating the class if it is new.

        A class is a group of calls that behave identically in every state, such as all reads that
        returned 5. `f`, `value`, `result` and `known` are the fields of the `Call`. The number is
        also cached in `self.ids[key]`.
        """
        call = self.model.prepare(Call(f, value, result, known))
        identity = (
            call
            if self.prepared
            else (call.f, canonical(call.value), canonical(call.result), call.known)
        )
        number = self.by_call.get(identity)
        if number is None:
            number = self.by_call[identity] = len(self.calls)
            self.calls.append(call)
            self.pure.append(self.model.pure(call))
            shape = self.model.shape(call)
            self.needs.append(ANY if shape is None else shape.needs)
            self.gives.append(None if shape is None else shape.gives)
            self.shapes = self.shapes and shape is not None
        self.ids[key] = number
        return number

    def number(self, state: State) -> int:
        """Return the integer that stands for a model state, and assign one if the state is new.

        A new state also gets a row in the transition table `self.rows`, which gives the next state
        for each class of equivalent calls. The row is filled at once if there are few classes and
        each has a `CallTransition`. Otherwise each entry is computed on first use.
        """
        number_of = self.numbers.get(state)
        if number_of is not None:
            return number_of
        number_of = self.numbers[state] = len(self.states)
        self.states.append(state)
        if not self.shapes or len(self.calls) > _FEW:
            self.rows.append(TransitionRow(self, number_of))
            self.held_bytes += 400 + getsizeof(state)
            return number_of
        self.rows.append([])
        for gives in self.gives:
            if gives is not SAME and gives not in self.numbers:
                self.numbers[gives] = len(self.states)
                self.states.append(gives)
                self.rows.append([])
        for known in range(number_of, len(self.states)):
            self.rows[known] = self._row(known)
        return number_of

    def _row(self, number: int) -> list[int]:
        state, numbers = self.states[number], self.numbers
        row = []
        for needs, gives in zip(self.needs, self.gives):
            if needs is ANY or needs == state:
                row.append(number if gives is SAME else numbers[gives])
            else:
                row.append(-1)
        return row

    def revives(self, reset: int, call: int) -> bool:
        if reset == _ANYTHING:
            return True
        key = (-1 - reset, call)
        answer = self.losses.get(key)
        if answer is None:
            answer = self.losses[key] = self.model.revives(self.calls[reset], self.calls[call])
        return answer

    def lost(self, state: int, call: int) -> bool:
        answer = self.losses.get((state, call))
        if answer is None:
            answer = self.losses[state, call] = self.model.lost(
                self.states[state], self.calls[call]
            )
        return answer


class Search:
    """A resumable search for a linearization of one object's operations.

    Call `run` repeatedly until the status is decided. `spent` counts the configurations explored,
    and `held_bytes` estimates the memory that the cache of visited configurations takes.
    """

    def __init__(self, ops: Sequence[Operation], model: Model, initial: Any) -> None:
        """Prepare the search for `ops`, which must be sorted by invocation. Failed operations are
        ignored.
        """
        model = model.packed() if model.packed else model
        self.classes = classes = TransitionTable(model)
        self.status: Status = "unknown"
        self.spent = 0
        self.held_bytes = 0
        self.seen: dict[Any, list[int]] = {}
        self.more: set[Any] = set()
        calls = _calls(ops, classes)
        completed = self._lay_out(calls)
        self.looks_ahead = model.lost is not never_lost
        if self.looks_ahead:
            self._look_ahead(calls, completed)
        self.by_class: list[int] = []
        few_enough = len(classes.calls) < self.size <= _MOST_MASKED
        self.wide_from = 1 << 2 * len(classes.calls) if few_enough else 1 << self.size
        first = classes.number(model.start(initial))
        self.stack: list[Config] = [(False, 0, 0, first, 0, -1)]

    def _lay_out(self, calls: list[_Timed]) -> list[tuple[int, int]]:
        """Number the completed calls in order of completion, and find which may come next.

        For each number p, `self.opens[p]` becomes a bit mask of the calls from p on that had been
        invoked when call p completed. Returns (completion time, index in `calls`) for each
        completed call, in order of completion.
        """
        pure = self.classes.pure
        completed = sorted(
            [(complete, i) for i, (_, complete, _) in enumerate(calls) if complete is not None]
        )
        self.size = size = len(completed)
        rank = {i: p for p, (_, i) in enumerate(completed)}
        self.call = [calls[i][2] for _, i in completed]
        self.opens: list[int] = []
        self.pures: list[int] = []
        self.infos: list[int] = []
        self.info_class: list[int] = []
        members: dict[int, int] = {}
        j = opened = clean = 0
        total = len(calls)
        for p in range(size):
            now = completed[p][0]
            while j < total and calls[j][0] <= now:
                if calls[j][1] is None:
                    c = calls[j][2]
                    if not pure[c]:
                        members[c] = members.get(c, 0) | 1 << len(self.info_class)
                        self.info_class.append(c)
                else:
                    bit = 1 << (rank[j] - p)
                    opened |= bit
                    if pure[calls[j][2]]:
                        clean |= bit
                j += 1
            self.opens.append(opened)
            self.pures.append(clean)
            self.infos.append((1 << len(self.info_class)) - 1)
            opened >>= 1
            clean >>= 1
        self.info_classes = list(members.items())
        return completed

    def _look_ahead(self, calls: list[_Timed], completed: list[tuple[int, int]]) -> None:
        """Precompute two tables that let the search abandon hopeless branches (reduction (g)).

        A branch is hopeless if some read can no longer become legal. For example, a counter at 5
        cannot be read as 3 unless a decrement remains to be placed.

        `self.ripe[k]` is the value of p from which no such helpful call remains for the read k.

        `self.target[p]` is the class of an upcoming read for which no helpful call remains at p, or
        -1. Only the next `_NEAR` reads that begin after call p completes are considered.
        """
        pure, classes = self.classes.pure, self.classes
        resets = self._resets(calls, completed)
        reads = []
        self.ripe, self.target = [0] * self.size, [-1] * self.size
        for k, (complete, i) in enumerate(completed):
            invoke, _, c = calls[i]
            if pure[c]:
                self.ripe[k] = 1 + max(
                    (
                        rank
                        for begun, rank, reset in resets
                        if begun <= complete and classes.revives(reset, c)
                    ),
                    default=-1,
                )
                reads.append((invoke, k))
        reads.sort()
        r = len(reads)
        for p in range(self.size - 1, -1, -1):
            now = completed[p][0]
            while r > 0 and reads[r - 1][0] > now:
                r -= 1
            for _, k in reads[r : r + _NEAR]:
                if self.ripe[k] <= p:
                    self.target[p] = self.call[k]
                    break

    def _resets(
        self, calls: list[_Timed], completed: list[tuple[int, int]]
    ) -> list[tuple[int, int, int]]:
        """Return the calls that can make an impossible read legal again, which are called resets.

        For example, a decrement lets a counter that is at 5 be read as 3. Each reset is returned as
        (invocation time, index in order of completion, class). A call that never completed has an
        index after all others.

        If there are too many resets to compare, the result is a single entry that counts as helping
        every read, which disables reduction (g).
        """
        classes = self.classes
        is_reset = [classes.model.reset(call) for call in classes.calls]
        resets = [
            (calls[i][0], rank, calls[i][2])
            for rank, (_, i) in enumerate(completed)
            if is_reset[calls[i][2]]
        ]
        resets += [
            (invoke, self.size, c)
            for invoke, complete, c in calls
            if complete is None and is_reset[c]
        ]
        return (
            resets
            if len(resets) * self.size <= _MOST_PAIRS
            else [(LONG_AGO_US, self.size, _ANYTHING)]
        )

    def run(self, states: int) -> Status:
        """Continue the search for about `states` more configurations, and return its status.

        The status is `unknown` as long as the search has not finished.
        """
        stack, spent = self.stack, 0
        while stack and spent < states:
            rest, p, mask, s, used, prev = stack.pop()
            if rest:
                self._rest(p, mask, s, used, prev)
            else:
                spent += self._descend(p, mask, s, used, prev)
        self.spent += spent
        if not stack and self.status != "valid":
            self.status = "invalid"
        return self.status

    def _descend(self, p: int, mask: int, s: int, used: int, prev: int) -> int:
        """Follow one branch of the search greedily, and return the count of configurations visited.

        The arguments are the starting configuration, in the notation of the module's docstring.
        Calls are appended to the linearization in order of completion, until all are placed or the
        next one is illegal. The alternatives are pushed onto the stack for backtracking.
        """
        classes, call, opens, pures, infos = (
            self.classes,
            self.call,
            self.opens,
            self.pures,
            self.infos,
        )
        rows, spent = classes.rows, 0
        while True:
            spent += 1
            while mask & 1:
                mask >>= 1
                p += 1
            if p == self.size:
                self.stack.clear()
                self.status = "valid"
                return spent
            row = rows[s]
            left = opens[p] & ~mask
            clean = left & pures[p]
            if clean:
                placed = self._place_pure(p, clean, s, row)
                if placed < 0:
                    return spent
                if placed:
                    mask |= placed
                    left &= ~placed
                    prev = -1
                    if mask & 1:
                        continue
            if self.looks_ahead and self.target[p] >= 0 and classes.lost(s, self.target[p]):
                return spent
            dirty = left & ~pures[p]
            free = infos[p] & ~used
            c = call[p]
            t = row[c]
            if t >= 0 and prev >= 0 and rows[prev][c] == t:
                t = -1
            if dirty != 1 or free:
                if (not dirty and not free) or self._known(p, mask, s, used, prev):
                    return spent
                if t >= 0:
                    self.stack.append((True, p, mask, s, used, prev))
                elif row[c] >= 0 or self._within_reach(c, p, dirty, free):
                    self._rest(p, mask, s, used, prev)
            if t < 0:
                return spent
            mask |= 1
            s = t
            prev = -1

    def _place_pure(self, p: int, clean: int, s: int, row: Any) -> int:
        """Return the bit mask of the read-only calls that are legal in the current state `s`.

        The search places these calls at once (reduction (a)). The candidates are in the bit mask
        `clean`, whose bit k stands for call p + k. `row` is the row of state `s` in the transition
        table.

        Returns -1 instead if a candidate can never become legal (reduction (g)).
        """
        classes, call, placed = self.classes, self.call, 0
        if self._is_wide(clean):
            for c, members in enumerate(self.by_class):
                if classes.pure[c] and row[c] >= 0:
                    placed |= members >> p & clean
            if not self.looks_ahead:
                return placed
            clean &= ~placed
        while clean:
            low = clean & -clean
            k = p + low.bit_length() - 1
            if row[call[k]] >= 0:
                placed |= low
            elif self.looks_ahead and self.ripe[k] <= p and classes.lost(s, call[k]):
                return -1
            clean ^= low
        return placed

    def _is_wide(self, window: int) -> bool:
        """Return whether the calls in the bit mask `window` are faster to process by class.

        That is the case if the mask holds many more calls than there are classes of equivalent
        calls. As a side effect, this method builds `self.by_class`, the bit mask of each class's
        calls, when it is first needed.
        """
        if window < self.wide_from:
            return False
        if not self.by_class:
            self.by_class = [0] * len(self.classes.calls)
            for p, c in enumerate(self.call):
                self.by_class[c] |= 1 << p
        return window.bit_count() > 2 * len(self.by_class)

    def _first_of_each(self, p: int, window: int) -> list[tuple[int, int]]:
        """Return one representative for each class of equivalent calls in the bit mask `window`.

        Bit k of the mask stands for call p + k. The representative is the call that completed
        first, and is returned as (its bit, its class). The list is in order of completion.
        """
        first = []
        if self._is_wide(window):
            for c, members in enumerate(self.by_class):
                members = members >> p & window
                if members:
                    first.append((members & -members, c))
            first.sort()
            return first
        tried = 0
        while window:
            low = window & -window
            window ^= low
            c = self.call[p + low.bit_length() - 1]
            if not tried >> c & 1:
                tried |= 1 << c
                first.append((low, c))
        return first

    def _known(self, p: int, mask: int, s: int, used: int, prev: int) -> bool:
        """Return whether the search has already covered this configuration, and record it if not.

        A configuration is covered if an earlier one had the same completed calls placed and the
        same state, and had used no `info` call that this one has not used (reduction (d)). To save
        time, only the first `_MOST_COMPARED` such configurations are compared in this way. The
        others count only if they match exactly.
        """
        seen = self.seen
        key = (p, mask, s)
        before = seen.get(key)
        if prev >= 0:
            if before is not None and any(not old & ~used for old in before):
                return True
            key = (p, mask, s, prev)  # type: ignore[assignment]
            before = seen.get(key)
        if before is None:
            seen[key] = [used]
            self.held_bytes += 320 + (mask.bit_length() + used.bit_length()) // 7
            return False
        for old in before:
            if not old & ~used:
                return True
        if len(before) < _MOST_COMPARED:
            before.append(used)
            self.held_bytes += 48 + used.bit_length() // 7
            return False
        exact = (*key, -1, used)
        if exact in self.more:
            return True
        self.more.add(exact)
        self.held_bytes += 240 + (mask.bit_length() + used.bit_length()) // 7
        return False

    def _within_reach(self, c: int, p: int, dirty: int, free: int) -> bool:
        """Return whether some call that may be placed next produces the state that class `c` needs.

        For example, a read that returned 5 needs a write of 5. If there is none, the search
        abandons the branch (reduction (f)). The candidates are in two bit masks: `dirty` holds
        completed updates, and `free` holds updates with an unknown outcome.
        """
        need, gives = self.classes.needs[c], self.classes.gives
        if need is ANY or any(gives[k] == need for _, k in self._first_of_each(p, dirty)):
            return True
        return any(members & free and gives[k] == need for k, members in self.info_classes)

    def _rest(self, p: int, mask: int, s: int, used: int, prev: int) -> None:
        """Push a configuration onto the stack for each update besides call p that may be next.

        The search tries these alternatives when it backtracks. It takes completed calls first, in
        order of completion, and then `info` calls. Alternatives that reductions (b) and (e) make
        redundant are left out.
        """
        classes, call = self.classes, self.call
        row, rest = classes.rows[s], []
        without = classes.rows[prev] if prev >= 0 else None
        dirty = self.opens[p] & ~mask & ~self.pures[p]
        tried = 1 << call[p] if dirty & 1 else 0
        for low, c in self._first_of_each(p, dirty & ~1):
            if tried >> c & 1:
                continue
            tried |= 1 << c
            t = row[c]
            if t >= 0 and (without is None or without[c] != t):
                rest.append((False, p, mask | low, t, used, -1))
        free = self.infos[p] & ~used
        if free:
            for c, members in self.info_classes:
                members &= free
                if not members or tried >> c & 1:
                    continue
                t = row[c]
                if t >= 0 and t != s and (without is None or without[c] != t):
                    rest.append((False, p, mask, t, used | (members & -members), s))
        rest.reverse()
        self.stack += rest


def _calls(ops: Sequence[Operation], classes: TransitionTable) -> list[_Timed]:
    """Return (invocation time, completion time, class) for each operation that did not fail.

    The class is a number that operations share if they behave identically in every state. The
    completion time is None if the outcome is unknown.
    """
    ids, of, calls = classes.ids, classes.of, []
    for op in ops:
        kind = op.type
        if kind == "fail":
            continue
        f, value, result = op.f, op.value, op.result
        v = value if value.__class__ in PLAIN else canonical(value)
        if kind == "ok":
            key: Any = (f, v, result if result.__class__ in PLAIN else canonical(result))
            c = ids.get(key)
            calls.append(
                (op.invoke, op.complete, of(f, value, result, True, key) if c is None else c)
            )
        else:
            key = (f, v)
            c = ids.get(key)
            calls.append((op.invoke, None, of(f, value, None, False, key) if c is None else c))
    return calls
