"""Linearizability: every algorithm against the definition itself, tried out in full on small
histories; and the mutants that must die.

The brute force below shares nothing with capray.measures.checkers: it has its own idea of what each object
does, and tries every order. CAPRAY_FULL=1 runs 20,000 random histories for each model (about three
minutes) instead of a few hundred.
"""

import os
import resource
import sys
import time
from typing import Any

import pytest
from msgspec.structs import replace
from support.exhaustive_search import search_without_reductions
from support.random_histories import KINDS, random_history
from support.register_histories import (
    INITIAL_STATES,
    cas,
    expensive_history,
    history_with_competing_pending_writes,
    is_linearizable_by_brute_force,
    op,
    read,
    write,
)

from capray.addons.benchmarks.history_generators import register_history
from capray.measures.checkers.linearizability import wing_gong as search_module
from capray.measures.checkers.linearizability.check import (
    MEMORY_BYTES,
    check_linearizable,
    linearizable_register,
)
from capray.measures.checkers.linearizability.wing_gong import Search
from capray.measures.checkers.linearizability.zones import build_value_clusters, check_zones
from capray.measures.checkers.specs.builtin import MODELS, Call
from capray.measures.checkers.weak.sequential import ties_in_a_process
from capray.record.record import Operation

HISTORIES = 20_000 if os.environ.get("CAPRAY_FULL") == "1" else 250


# ---- the definition, by trying everything --------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("model", KINDS)
def test_checker_matches_brute_force_on_random_histories(model: str) -> None:
    answers = {"valid": 0, "invalid": 0}
    for seed in range(HISTORIES):
        ops = random_history(
            MODELS[model], seed, most_ops=6 + seed % 4, processes=3 + seed % 3, keys=1 + seed % 2
        )
        truth = (
            "valid"
            if is_linearizable_by_brute_force(model, ops, INITIAL_STATES[model])
            else "invalid"
        )
        assert check_linearizable(ops, MODELS[model], MODELS[model].initial).status == truth, (
            seed,
            ops,
        )
        answers[truth] += 1
    assert min(answers.values()) > HISTORIES // 20, "the histories must ask both questions"


@pytest.mark.parametrize("model", ["register", "cas-register", "kv", "queue"])
def test_optimized_search_matches_the_search_without_reductions(model: str) -> None:
    for seed in range(HISTORIES):
        ops = random_history(MODELS[model], seed, most_ops=8, pending=seed % 4)
        found = search_without_reductions(ops, MODELS[model], MODELS[model].initial)
        assert Search(ops, MODELS[model], MODELS[model].initial).run(10**6) == found, seed


@pytest.mark.extended
@pytest.mark.parametrize("model", KINDS)
def test_checker_matches_brute_force_with_many_indeterminate_operations(model: str) -> None:
    """The reductions that are about `info` operations need several of them that matter at once."""
    answers = {"valid": 0, "invalid": 0}
    for seed in range(HISTORIES // 2):
        ops = random_history(
            MODELS[model], seed, most_ops=11, processes=5, pending=4 + seed % 2, values=2 + seed % 3
        )
        truth = (
            "valid"
            if is_linearizable_by_brute_force(model, ops, INITIAL_STATES[model])
            else "invalid"
        )
        assert check_linearizable(ops, MODELS[model], MODELS[model].initial).status == truth, (
            seed,
            ops,
        )
        answers[truth] += 1
    assert min(answers.values()) > HISTORIES // 100


def test_given_initial_value_applies_to_every_key() -> None:
    for seed in range(HISTORIES // 2):
        ops = random_history(MODELS["cas-register"], seed)
        truth = "valid" if is_linearizable_by_brute_force("cas-register", ops, 1) else "invalid"
        assert check_linearizable(ops, MODELS["cas-register"], 1).status == truth, (seed, ops)


def test_zone_algorithm_and_search_match_brute_force_on_distinct_values() -> None:
    tried = {"valid": 0, "invalid": 0}
    for seed in range(2 * HISTORIES):
        ops = random_history(MODELS["register"], seed, values=40, most_ops=8)
        for read_ in [o for o in ops if o.f == "read" and o.type == "ok" and seed % 3]:
            written = [None, *(o.value for o in ops if o.f == "write")]
            read_.result = written[(seed + read_.invoke) % len(written)]
        found = build_value_clusters(ops, None)
        if found is None:
            continue
        truth = "valid" if is_linearizable_by_brute_force("register", ops, None) else "invalid"
        assert check_zones(ops, found).status == truth, (seed, ops)
        search = Search([o for o in ops], MODELS["register"], None)
        assert search.run(1 << 30) == truth, (seed, ops)
        tried[truth] += 1
    assert min(tried.values()) > HISTORIES // 10


# ---- what each model means -----------------------------------------------------------------------


@pytest.mark.parametrize("model", KINDS)
def test_search_shortcuts_of_each_data_model_agree_with_its_step_function(model: str) -> None:
    """pure, shape and lost are shortcuts; each must say what trying says."""
    m = MODELS[model]
    calls, states = set(), {m.start(m.initial)}
    for seed in range(60):
        for o in random_history(m, seed):
            calls.add(
                m.prepare(Call(o.f, o.value, o.result if o.type == "ok" else None, o.type == "ok"))
            )
    for _ in range(2):
        states |= {
            after
            for state in list(states)[:40]
            for call in calls
            if (after := m.step(state, call)) is not search_module.ILLEGAL
        }
    some = list(states)[:200]
    for call in calls:
        after = {state: m.step(state, call) for state in some}
        legal = {state: to for state, to in after.items() if to is not search_module.ILLEGAL}
        if m.pure(call):
            assert all(state == to for state, to in legal.items()), call
        shape = m.shape(call)
        if shape is not None:
            assert shape.needs is search_module.ANY or set(legal) <= {shape.needs}, call
            assert shape.needs is not search_module.ANY or len(legal) == len(some), call
            assert all(
                to == (state if shape.gives is search_module.SAME else shape.gives)
                for state, to in legal.items()
            ), call
        if m.pure(call) and call.known:
            _lost_stays_lost(m, call, calls, some)


def _lost_stays_lost(m: Any, call: Call, calls: set[Call], states: list[Any]) -> None:
    for state in states:
        if m.lost(state, call):
            assert m.step(state, call) is search_module.ILLEGAL, (state, call)
            for other in calls:
                after = m.step(state, other)
                assert (
                    after is search_module.ILLEGAL
                    or (m.reset(other) and m.revives(other, call))
                    or m.lost(after, call)
                ), (state, call, other)


@pytest.mark.parametrize(
    ("model", "ops", "status"),
    [
        ("register", [write(1, 0, 1), read(1, 2, 3)], "valid"),
        ("register", [write(1, 0, 1), read(None, 2, 3)], "invalid"),
        ("cas-register", [write(1, 0, 1), cas(1, 2, 2, 3), read(2, 4, 5)], "valid"),
        ("cas-register", [write(1, 0, 1), cas(1, 2, 2, 3, False)], "invalid"),
        ("cas-register", [write(1, 0, 1), cas(3, 2, 2, 3, False), read(1, 4, 5)], "valid"),
        (
            "kv",
            [
                op("get", None, 0, 1, ""),
                op("append", "x", 2, 3),
                op("append", "y", 4, 5),
                op("get", None, 6, 7, "xy"),
            ],
            "valid",
        ),
        (
            "kv-append",
            [op("put", "x", 2, 3), op("append", "y", 4, 5), op("get", None, 6, 7, "yx")],
            "invalid",
        ),
        (
            "counter",
            [
                op("add", 2, 0, 1),
                op("decrement", 1, 2, 3),
                op("increment", None, 4, 5),
                read(2, 6, 7),
            ],
            "valid",
        ),
        ("counter", [op("add", 2, 0, 1), read(3, 2, 3)], "invalid"),
        (
            "set",
            [
                op("add", 2, 0, 1),
                op("add", 1, 0, 1),
                read([2, 1], 2, 3),
                op("remove", 2, 4, 5),
                op("contains", 2, 6, 7, False),
            ],
            "valid",
        ),
        ("set", [op("add", 2, 0, 1), read([], 2, 3)], "invalid"),
        (
            "list-append",
            [op("append", 2, 0, 5), op("append", 1, 0, 5), read([1, 2], 6, 7)],
            "valid",
        ),
        (
            "list-append",
            [op("append", 2, 0, 1), op("append", 1, 2, 3), read([1, 2], 6, 7)],
            "invalid",
        ),
        (
            "queue",
            [
                op("enqueue", 1, 0, 1),
                op("enqueue", 2, 2, 3),
                op("dequeue", None, 4, 5, 1),
                op("dequeue", None, 6, 7, 2),
            ],
            "valid",
        ),
        (
            "queue",
            [op("enqueue", 1, 0, 1), op("enqueue", 2, 2, 3), op("dequeue", None, 4, 5, 2)],
            "invalid",
        ),
        ("queue", [op("dequeue", None, 4, 5, None), op("enqueue", 1, 0, 6)], "valid"),
    ],
)
def test_example_histories_of_each_data_model_get_the_expected_verdict(
    model: str, ops: list[Operation], status: str
) -> None:
    assert check_linearizable(ops, MODELS[model], MODELS[model].initial).status == status


def test_integer_1_true_and_float_1_are_distinct_values() -> None:
    assert linearizable_register([write(1, 0, 1), read(True, 2, 3)]).status == "invalid"
    assert (
        linearizable_register(
            [write(1, 0, 1), write(True, 2, 3), read(True, 4, 5), write(1.0, 6, 7), read(1.0, 8, 9)]
        ).status
        == "valid"
    )
    assert (
        linearizable_register([write({"a": [1]}, 0, 1), read({"a": [1]}, 2, 3)]).status == "valid"
    )


# ---- each of these stories kills a mutant --------------------------------------------------------


def both(ops: list[Operation], initial: Any = None) -> str:
    """The verdict of zones and of the search, which must be one."""
    found = build_value_clusters(ops, initial)
    assert found is not None
    searched = Search(sorted(ops, key=lambda o: o.invoke), MODELS["register"], initial).run(10**6)
    assert check_zones(ops, found).status == searched
    return searched


def test_indeterminate_write_may_take_effect_long_after_its_timeout() -> None:
    """Killed: `info` taken as `fail`."""
    assert both([write(1, 0, None), write(2, 5, 6), read(2, 7, 8), read(1, 9, 10)]) == "valid"


def test_indeterminate_write_may_never_apply_but_cannot_apply_and_then_vanish() -> None:
    assert both([write(1, 0, None), read(None, 5, 6)]) == "valid"
    assert both([write(1, 0, None), read(1, 5, 6), read(None, 7, 8)]) == "invalid"


def test_indeterminate_write_cannot_take_effect_before_its_invocation() -> None:
    assert both([read(1, 0, 4), write(1, 5, None)]) == "invalid"


def test_reading_the_value_of_a_failed_write_is_not_linearizable() -> None:
    assert both([write(1, 0, 1, kind="fail"), read(1, 2, 3)]) == "invalid"


def test_stale_read_violates_real_time_order() -> None:
    """Killed: real time ignored (this history is sequentially consistent)."""
    assert both([write(1, 0, 1, process=0), read(None, 2, 3, process=1)]) == "invalid"


def test_a_completion_and_an_invocation_at_one_instant_are_concurrent() -> None:
    """Killed: half-open intervals."""
    assert both([write(1, 0, 5), read(None, 5, 6)]) == "valid"
    assert both([write(1, 0, 5), read(None, 6, 7)]) == "invalid"


def test_write_of_the_current_value_is_not_pruned_as_a_no_op() -> None:
    """Killed: reduction (a) applied to a write that leaves the present state as it is: the pending
    second write of 1 brings 1 back."""
    ops = [write(1, 0, 1), write(1, 2, 20), write(2, 4, 5), read(2, 6, 7), read(1, 8, 9)]
    assert check_linearizable(ops, MODELS["register"]).status == "valid"
    for model in ("register", "cas-register"):
        m = MODELS[model]
        assert not any(m.pure(m.prepare(Call("write", v, None, True))) for v in (None, 1))
    assert (
        check_linearizable(
            [write(1, 0, 1), write(1, 2, None), write(2, 4, 5), read(2, 6, 7), read(1, 8, 9)],
            MODELS["register"],
        ).status
        == "valid"
    )


def test_memoization_distinguishes_which_indeterminate_operations_were_applied() -> None:
    """Killed: memoising without the `info` calls that were placed."""
    assert (
        check_linearizable(history_with_competing_pending_writes(), MODELS["cas-register"]).status
        == "valid"
    )


def test_keys_are_checked_independently() -> None:
    """Killed: keys mixed."""
    assert (
        linearizable_register(
            [
                write(1, 0, 1, key="a"),
                read(None, 2, 3, key="b"),
                write(1, 4, 5, key="b"),
                read(1, 6, 7, key="b"),
            ]
        ).status
        == "valid"
    )
    assert (
        linearizable_register([write(1, 0, 1, key="a"), read(1, 2, 3, key="b")]).status == "invalid"
    )


def test_initial_value_is_readable_only_before_the_first_write() -> None:
    """Killed: the initial value forgotten."""
    assert both([read(7, 0, 1), write(1, 2, 3)], initial=7) == "valid"
    assert both([read(None, 0, 1)], initial=7) == "invalid"
    assert both([write(1, 0, 1), read(7, 2, 3)], initial=7) == "invalid"
    assert (
        linearizable_register([write(1, 0, 1), write(7, 2, 3), read(7, 4, 5)], initial=7).status
        == "valid"
    )


def test_random_histories_detect_an_unsound_search_reduction(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The agreement test can fail: with reduction (a) made unsound in the model's own words it
    does."""
    m = MODELS["cas-register"]._replace(pure=lambda call: call.f in ("read", "write"))
    wrong = 0
    for seed in range(400):
        ops = random_history(m, seed)
        wrong += (check_linearizable(ops, m).status == "valid") != is_linearizable_by_brute_force(
            "cas-register", ops, None
        )
    assert wrong > 0


# ---- budget, memory, size ------------------------------------------------------------------------


@pytest.mark.extended
def test_worst_case_history_gives_unknown_within_the_state_budget_and_memory_limit() -> None:
    held = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    verdict = check_linearizable(expensive_history(), MODELS["cas-register"], budget=20_000)
    grown = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss - held
    assert (
        verdict.status == "unknown"
        and 20_000 <= verdict.states < 22_000
        and "undecided after 20" in verdict.note
    )
    assert grown < (300_000_000 if sys.platform == "darwin" else 300_000)  # Linux counts kilobytes.


def test_violation_on_an_easy_key_stops_the_search_on_all_keys() -> None:
    ops = [
        Operation(**{**{f: getattr(o, f) for f in o.__struct_fields__}, "key": "hard"})
        for o in expensive_history()
    ]
    ops += [write(1, 0, 1, key="easy"), write(1, 2, 3, key="easy"), read(2, 4, 5, key="easy")]
    verdict = check_linearizable(ops, MODELS["cas-register"], budget=100_000)
    assert verdict.status == "invalid" and verdict.note == "key easy" and verdict.states < 5_000


def test_the_same_budget_gives_the_same_verdict_and_states() -> None:
    answers = {
        (v.status, v.states)
        for v in (
            check_linearizable(expensive_history(60), MODELS["cas-register"], budget=500)
            for _ in range(2)
        )
    }
    assert len(answers) == 1


def test_search_handles_5000_operations_with_repeated_values() -> None:
    """5,000 operations on one key, each value written twice, so that zones do not apply."""
    ops = register_history(5_000)
    for o in ops:
        if o.f == "write":
            o.value //= 2
        elif o.result is not None:
            o.result //= 2
    assert check_linearizable(ops, MODELS["register"]).status == "valid"


@pytest.mark.extended
def test_a_hundred_thousand_distinct_operations_take_well_under_a_second() -> None:
    ops = register_history(100_000)
    began = time.process_time()
    assert linearizable_register(ops).status == "valid"
    assert time.process_time() - began < 0.8, "0.1 s on the slow machine this was written on"


@pytest.mark.extended
def test_search_of_20000_set_operations_uses_under_a_tenth_of_the_memory_limit() -> None:
    """Each state is a set of up to ten thousand elements, and there are as many states."""
    ops = []
    for i in range(10_000):
        ops.append(op("add", i, 20 * i, 20 * i + 5))
        ops.append(op("contains", i, 20 * i + 6, 20 * i + 9, True))
    search = Search(ops, MODELS["set"], None)
    assert search.run(100_000) == "valid"
    assert 2**20 < search.held_bytes + search.classes.held_bytes < MEMORY_BYTES / 10


def test_a_tie_in_a_process_needs_two_operations() -> None:
    def ties(*times: tuple[int, int]) -> bool:
        return ties_in_a_process([replace(write(1, *it), process=0) for it in times])

    assert not ties((5, 5), (6, 7))
    assert ties((5, 5), (5, 7))
    assert ties((3, 5), (5, 5))
    assert ties((5, 5), (5, 5))
