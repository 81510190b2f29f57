"""Consistency checkers for histories that capray simulated or that another tool recorded.

Start with `check.py`, which chooses a checker for a history. `specs/` defines how each data type
behaves sequentially. `linearizability/`, `weak/` and `transactions/` hold the algorithms, and
`verdict.py` defines their result. The checkers see only operations, and know nothing about
scenarios, policies or Ray.

`CHECKERS` maps the name of a consistency level to a function `(operations, model, initial value,
budget) -> Verdict`. To add a level, write such a function and add it to that table.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from capray.measures.checkers.linearizability.check import DEFAULT_BUDGET, check_linearizable
from capray.measures.checkers.specs.base import Model
from capray.measures.checkers.specs.builtin import MODELS, model_named
from capray.measures.checkers.transactions import ALL_LEVELS, LEVELS, isolation
from capray.measures.checkers.verdict import Evidence, Verdict
from capray.measures.checkers.weak.causal import CAUSAL, check_causal
from capray.measures.checkers.weak.sequential import check_sequential
from capray.measures.checkers.weak.sessions import GUARANTEES, sessions_verdicts
from capray.record.record import Operation

Checker = Callable[[Sequence[Operation], Model, Any, int], Verdict]


def _causal(name: str) -> Checker:
    return lambda ops, model, initial, budget: check_causal(ops, initial, name)


def _session(name: str) -> Checker:
    return lambda ops, model, initial, budget: next(
        v for v in sessions_verdicts(ops, initial) if v.consistency == name
    )


def _isolated(name: str) -> Checker:
    return lambda ops, model, initial, budget: isolation(
        ops, initial, budget, session_snapshot=name not in LEVELS
    ).verdict(name)


CHECKERS: Mapping[str, Checker] = {
    "linearizable": check_linearizable,
    "sequential": check_sequential,
    **{name: _causal(name) for name in CAUSAL},
    **{name: _session(name) for name in (guarantee.replace("_", "-") for guarantee in GUARANTEES)},
    **{name: _isolated(name) for name in ALL_LEVELS},
}

__all__ = [
    "CHECKERS",
    "DEFAULT_BUDGET",
    "MODELS",
    "Checker",
    "Evidence",
    "Model",
    "Verdict",
    "model_named",
]
