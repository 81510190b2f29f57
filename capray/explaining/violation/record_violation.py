"""Check a trial's history for linearizability, and explain a violation for the report."""

from collections.abc import Sequence
from textwrap import fill

from capray.explaining.violation.linearizability import NarratedRequest, narrate_violation
from capray.measures.checkers.check import infer_initial
from capray.measures.checkers.linearizability.check import check_linearizable
from capray.measures.checkers.linearizability.evidence import (
    explain,
    format_evidence,
)
from capray.measures.checkers.specs.builtin import MODELS
from capray.measures.checkers.verdict import Evidence
from capray.record.lasting_writes import record_without_lasting_ttls
from capray.record.record import Operation, Record

REGISTER = MODELS["cas-register"]
WIDTH = 100  # the number of characters in a line of the evidence
QUICK = 100_000  # the limit on search states when an alternative result is checked


def explain_record_violation(record: Record) -> tuple[NarratedRequest, str] | None:
    """Return an explanation of why a trial is not linearizable, and the checker's evidence as text.

    Return None if the history is linearizable, cannot be decided or is not a history of registers.
    """
    record = record_without_lasting_ttls(record)
    evidence = find_register_violation(record)
    if evidence is None:
        return None
    initial = infer_initial(record.history, REGISTER)

    def is_valid(some: Sequence[Operation]) -> bool:
        return check_linearizable(some, REGISTER, initial, QUICK).status == "valid"

    explanation = narrate_violation(record.history, evidence, REGISTER.name, initial, is_valid)
    problem, *timeline = format_evidence(record.history, evidence, show_time=_in_seconds).split(
        "\n"
    )
    return explanation, "\n".join([fill(problem, WIDTH), *timeline])


def _in_seconds(us: int) -> str:
    return f"{us / 1e6:.4f} s"


def find_register_violation(record: Record) -> Evidence | None:
    """Return the checker's evidence that a register history is not linearizable, or None."""
    if not {op.f for op in record.history} <= set(REGISTER.functions):
        return None
    initial = infer_initial(record.history, REGISTER)
    verdict = check_linearizable(record.history, REGISTER, initial)
    return explain(record.history, REGISTER, initial, verdict)
