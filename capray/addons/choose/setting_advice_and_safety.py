"""The wording of recommended settings, and an ordering of setting values by safety.

If two configurations perform equally, `capray choose` recommends the safer one, which risks fewer
lost writes or stale reads under faults that were not tested. Each database's profile scores the
values of its settings.
"""

import shlex
from collections.abc import Callable, Mapping, Sequence

from capray.addons.choose.question import CLUSTER, Candidate
from capray.common.theme import join_names
from capray.policies.profiles import all_profiles, profile_of_settings

Values = Mapping[str, str]  # A candidate's settings, with their values as typed.
ValuePhraser = Callable[[str, Values], str]  # Phrases one value, given all of a candidate's values.
# The instructions for choices that are about the cluster, and therefore not set with --set.
ADVICE: dict[str, ValuePhraser] = {
    CLUSTER: lambda value, _: f"use the cluster {value}",
    "nodes": lambda value, _: "use 1 node" if value == "1" else f"use {value} nodes",
}


def _format_assignment(name: str, value: str) -> str:
    if value[:1].isdecimal() and any(name in it.node_settings for it in all_profiles().values()):
        return f"{name} to {'nodes' if ',' in value else 'node'} {value}"
    return f"{name}={shlex.quote(value)}"


def phrase_advice(values: Values, names: Sequence[str]) -> str:
    """Phrase the settings `names` as an instruction, with the values that `--set` accepts.

    >>> phrase_advice({"nodes": "5", "acks": "all", "retries": "3"}, ["nodes", "acks"])
    'use 5 nodes and set acks=all'
    """
    instructions = [ADVICE[name](values[name], values) for name in names if name in ADVICE]
    settings = [name for name in names if name not in ADVICE]
    if settings:
        assignments = [_format_assignment(name, values[name]) for name in settings]
        instructions.append(f"set {join_names(assignments)}")
    return " and ".join(instructions)


# ---- the safer one -------------------------------------------------------------------------------
def is_safer(one: Candidate, other: Candidate) -> bool:
    """Return whether the first candidate is safer in some varied setting and less safe in none."""
    scores, other_scores = (
        profile_of_settings(it.scenario.policy_class).safety for it in (one, other)
    )
    # Settings of two databases are comparable only if they share the score as well as the name.
    both = [
        name
        for name, score in scores.items()
        if name in one.varied and name in other.varied and other_scores.get(name) is score
    ]
    steps = [(scores[name](one.varied[name]), scores[name](other.varied[name])) for name in both]
    return all(ours >= theirs for ours, theirs in steps) and any(a > b for a, b in steps)


def safest_first(settings: Sequence[Candidate]) -> list[Candidate]:
    """Reorder candidates so that none precedes a safer candidate, and otherwise keep their
    order.
    """
    ordered: list[Candidate] = []
    for candidate in settings:
        less_safe = (at for at, other in enumerate(ordered) if is_safer(candidate, other))
        ordered.insert(next(less_safe, len(ordered)), candidate)
    return ordered
