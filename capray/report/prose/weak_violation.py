"""Describe a violation of a level below linearizability in a complete sentence.

The checkers' own descriptions are terse, and they are stored in result tables, so they cannot
change. `capray check` prints the sentences below instead, and `proof.py` words the details.
"""

from __future__ import annotations

from capray.report.prose.proof import describe_evidence

# A phrase of a checker's description, and the sentence that replaces the description. The names in
# parentheses are the bad patterns of Bouajjani et al., "On Verifying Causal Consistency", 2017.
_SENTENCES = {
    "ThinAirRead": "A read returned a value that was never written (ThinAirRead).",
    "CyclicCO": "The causal order of these operations has a cycle (CyclicCO).",
    "WriteCOInitRead": (
        "A read returned the initial value, although a write causally precedes the read "
        "(WriteCOInitRead)."
    ),
    "WriteCORead": (
        "A read returned a value that a causally preceding write had overwritten (WriteCORead)."
    ),
    "WriteHBInitRead": (
        "A read returned the initial value, although its process must have seen a write "
        "(WriteHBInitRead)."
    ),
    "CyclicHB": "No order of the writes explains all reads of one process (CyclicHB).",
    "CyclicCF": "No single order of the writes explains the reads of all processes (CyclicCF).",
    "break read your writes": "A read missed an earlier write of the same process.",
    "break monotonic reads": "A process read an older value than it had read before.",
    "break monotonic writes": "The writes of one process were observed out of order.",
    "break writes follow reads": (
        "A write was observed before a value that its process had read earlier."
    ),
    "each must come before the next": (
        "These operations form a dependency cycle, so no single order explains their results."
    ),
    "nothing wrote that value": "A read returned a value that was never written.",
    "no order of all operations": (
        "No order of all operations both preserves the order of each process and explains every "
        "result."
    ),
}


def describe_weak_violation(problem: str) -> str:
    """Return the sentence for `problem`, which is the description in a checker's evidence."""
    known = (sentence for phrase, sentence in _SENTENCES.items() if phrase in problem)
    return next(known, describe_evidence(problem))
