"""Adapt `capray choose` to a cluster that was read from its configuration files.

The comparison then starts from the cluster's own settings instead of capray's usual ones, includes
those settings as a row if possible (see `with_current_candidate`), and recommends only the lines
that differ.
"""

from __future__ import annotations

import warnings
from collections.abc import Collection, Mapping, Sequence

import msgspec

from capray.choose.question import Candidate, TuningQuestion, default_settings_to_vary
from capray.choose.recommended_settings import Recommendation
from capray.configs.products import PRODUCTS
from capray.errors import InputWarning, show_us
from capray.policies.common.render_config_files import format_value, render_config_files
from capray.scenario.scenario import Scenario, from_dict

CURRENT = " (current)"


def start_from_config(question: TuningQuestion, overridden: Collection[str]) -> TuningQuestion:
    """Return the question so that it also varies settings that the files give.

    The settings in `overridden`, which the user gave with `--set`, stay fixed.
    """
    policy = question.stores[0]
    usual, values = default_settings_to_vary(policy), _values_of(_current_scenario(question))
    varied = {
        names.split()[0]: ()
        for names, choices in usual.items()
        if len(choices) > 1 and {*names.split()}.isdisjoint(overridden)
    }
    extra = PRODUCTS[policy].also_varied
    moves = question.moves or varied | {n: v for n, v in extra.items() if n not in overridden}
    # Without these values, `choose` would assume what most installations use.
    pinned = {name: values[name] for name, choices in usual.items() if len(choices) == 1}
    raw = {**question.raw, "settings": pinned | question.raw["settings"]}
    return question._replace(raw=raw, moves=moves)


def with_current_candidate(
    question: TuningQuestion, candidates: list[Candidate]
) -> list[Candidate]:
    """Return the candidates with the cluster's current configuration first, adding it if necessary.

    It is not added if the candidates vary something that the files do not give, such as the links,
    or if the first candidate has another number of nodes.
    """
    current = _current_scenario(question)
    same = [candidate for candidate in candidates if _is_same_cluster(candidate.scenario, current)]
    if same:
        return [same[0], *(candidate for candidate in candidates if candidate is not same[0])]
    first = candidates[0]
    values = {"nodes": str(current.nodes), **_values_of(current)}
    if not first.moved.keys() <= values.keys() or first.scenario.nodes != current.nodes:
        return candidates  # The links or the disks vary, and the files say nothing about them.
    moved = {name: values[name] for name in first.moved}
    scenario = msgspec.structs.replace(first.scenario, settings=current.settings)
    return [first._replace(moved=moved, typed=(), scenario=scenario), *candidates]


def relative_to_current(
    answer: Recommendation,
    whole: Recommendation,
    question: TuningQuestion,
    tried: Sequence[Candidate],
) -> Recommendation:
    """Return the answer with a marked row for the current settings, and only the changed lines.

    `whole` is the answer with all configurations, and `tried` lists them by their numbers.
    """
    current = _current_scenario(question)
    numbers = [n for n, row in enumerate(tried) if _is_same_cluster(row.scenario, current)][:1]
    shown = {*(line.number for line in answer.lines), *numbers}
    if len(shown) > len(answer.lines):
        lines = tuple(line for line in whole.lines if line.number in shown)
        answer = whole._replace(lines=lines, left_out=len(tried) - len(lines), every=False)
    marked = tuple(
        line._replace(name=line.name + CURRENT, called=line.called + CURRENT)
        if line.number in numbers
        else line
        for line in answer.lines
    )
    present = render_config_files(current.policy, _values_of(current))
    snippets = [
        snippet._replace(files=_changed_lines(snippet.files, present)) for snippet in answer.to_copy
    ]
    return answer._replace(
        lines=marked, to_copy=tuple(snippet for snippet in snippets if snippet.files)
    )


def _changed_lines(
    files: Mapping[str, Sequence[str]], present: Mapping[str, Sequence[str]]
) -> dict[str, list[str]]:
    """Remove the lines that are already present, but keep a heading above a remaining line."""
    changed = {}
    for file, lines in files.items():
        kept = [line for line in lines if line.endswith(":") or line not in present.get(file, ())]
        if kept := kept[:-1] if kept and kept[-1].endswith(":") else kept:
            changed[file] = kept
    return changed


def _current_scenario(question: TuningQuestion) -> Scenario:
    with warnings.catch_warnings():  # Files set many keys that these trials do not exercise.
        warnings.simplefilter("ignore", InputWarning)
        return from_dict(question.raw)


def _is_same_cluster(scenario: Scenario, other: Scenario) -> bool:
    return (scenario.nodes, scenario.policy_settings) == (other.nodes, other.policy_settings)


def _values_of(scenario: Scenario) -> dict[str, str]:
    """Return every setting of a scenario, including the defaults, as `--set` takes it."""
    return {
        name.removesuffix("_us"): show_us(value)
        if name.endswith("_us") and value
        else format_value(value)
        for name, value in msgspec.structs.asdict(scenario.policy_settings).items()
    }
