"""Describe a violation of a level below linearizability in a complete sentence.

The checkers' own descriptions are terse, and they are stored in result tables, so they cannot
change. `capray check` prints the sentences below instead, and `proof.py` words the details.
"""

from capray.explaining.violation.proof import describe_evidence
from capray.measures.checkers import problem_templates as templates

# The names in parentheses are those of Bouajjani et al., "On Verifying Causal Consistency", 2017.
_BAD_PATTERN_SENTENCES = {
    templates.THIN_AIR_READ: "A read returned a value that was never written (ThinAirRead).",
    templates.CYCLIC_CO: "The causal order of these operations has a cycle (CyclicCO).",
    templates.WRITE_CO_INIT_READ: (
        "A read returned the initial value, although a write causally precedes the read "
        "(WriteCOInitRead)."
    ),
    templates.WRITE_CO_READ: (
        "A read returned a value that a causally preceding write had overwritten (WriteCORead)."
    ),
    templates.WRITE_HB_INIT_READ: (
        "A read returned the initial value, although its process must have seen a write "
        "(WriteHBInitRead)."
    ),
    templates.CYCLIC_HB: "No order of the writes explains all reads of one process (CyclicHB).",
    templates.CYCLIC_CF: (
        "No single order of the writes explains the reads of all processes (CyclicCF)."
    ),
}
_SESSION_SENTENCES = {
    "read your writes": "A read missed an earlier write of the same process.",
    "monotonic reads": "A process read an older value than it had read before.",
    "monotonic writes": "The writes of one process were observed out of order.",
    "writes follow reads": "A write was observed before a value that its process had read earlier.",
}
_NEVER_WRITTEN = "A read returned a value that was never written."
# The sentence that replaces each template. The first template that matches is used.
_SENTENCES = {
    **{
        templates.BAD_PATTERN.format(pattern=pattern, steps="{steps}"): sentence
        for pattern, sentence in _BAD_PATTERN_SENTENCES.items()
    },
    **{
        templates.SESSION_VIOLATION.replace("{guarantee}", guarantee): sentence
        for guarantee, sentence in _SESSION_SENTENCES.items()
    },
    templates.DEPENDENCY_CYCLE: (
        "These operations form a dependency cycle, so no single order explains their results."
    ),
    templates.NEVER_WRITTEN: _NEVER_WRITTEN,
    templates.WRITTEN_TO_OTHER_KEY: _NEVER_WRITTEN,
    templates.NO_SEQUENTIAL_ORDER: (
        "No order of all operations both preserves the order of each process and explains every "
        "result."
    ),
}


def describe_weak_violation(problem: str) -> str:
    """Return the sentence for `problem`, which is the description in a checker's evidence."""
    for template, sentence in _SENTENCES.items():
        if templates.parse_problem(template, problem) is not None:
            return sentence
    return describe_evidence(problem)
