"""What is asked: stores, a cluster, what one fears and wishes, and the settings that may move.

Decides: which settings are tried, what they are called, and the plain `capray run` of each.
May not know: how trials are run, which setting is best.
"""

from __future__ import annotations

import re
import shlex
import warnings
from collections.abc import Iterator, Mapping, Sequence
from difflib import get_close_matches
from itertools import pairwise, product
from types import MappingProxyType, UnionType
from typing import Annotated, Any, Literal, NamedTuple, Union, get_args, get_origin

from capray.choose.constraints import Constraint
from capray.choose.named_fault_templates import (
    FaultProfile,
    apply_fault_profiles,
    default_fault_profiles,
)
from capray.choose.transaction_comparison_metrics import default_transaction_settings
from capray.choose.yearly_cost import validate_frequencies
from capray.errors import InputError, InputWarning, invalid_value, warn_input
from capray.policies import load
from capray.scenario.parse_settings import fields_of
from capray.scenario.remote_clients import ClientGroup, library_of
from capray.scenario.scenario import Scenario, from_dict
from capray.scenario.transaction_clients import PREFIX, apply_setting_overrides
from capray.scenario.unused_settings import describe_hidden_settings, reason_unused
from capray.theme import policy_name

Raw = dict[str, Any]  # a scenario as plain data
Moves = Mapping[str, tuple[str, ...]]  # settings that go together -> their values
REQUESTS = 4_000  # of a trial, where nobody says how many: enough to tell shares apart
MOST_A_SECOND = 20  # of each client: what a scenario has by default
MOST = 60  # settings: more would take hours
MOST_CHOICES = 8  # `--move NAME` tries all values of a setting that has at most this many
OF_THE_CLUSTER = ("nodes", "link", "disk")  # what may move beside a store's settings
CLUSTER = "cluster"  # what several files are values of
# a value: commas are its own within brackets or quotes
VALUE = re.compile(r"""(?:\([^()]*\)|"[^"]*"|'[^']*'|[^,()"'])*""")


class TuningQuestion(NamedTuple):
    """`raw`: the cluster, without a policy's own settings; `typed`: what stands in every plain run
    that shows a line of the answer; `fears`: none where the cluster's file has faults of its own;
    `beside`: the same question of other clusters' files; `file`: its own, where there are such."""

    stores: tuple[str, ...]
    raw: Raw
    fears: tuple[FaultProfile, ...] = ()
    wishes: tuple[Constraint, ...] = ()
    moves: Moves = MappingProxyType({})
    typed: tuple[str, ...] = ()
    seed: int = 0
    beside: tuple[TuningQuestion, ...] = ()
    file: str = ""


class Candidate(NamedTuple):
    """One that is tried. `moved`: those of its values that others have otherwise; `typed`: all that
    is set, as NAME=VALUE; `asked`: the question of its own cluster."""

    policy: str
    moved: Mapping[str, str]
    typed: tuple[str, ...]
    scenario: Scenario
    asked: TuningQuestion | None = None


def split_by_cluster(asked: TuningQuestion) -> list[tuple[dict[str, str], TuningQuestion]]:
    """The question of each single cluster, after the values that tell that from the others."""
    files = [asked._replace(beside=()), *asked.beside]
    moved = {name: values for name, values in asked.moves.items() if name in OF_THE_CLUSTER}
    if bare := next((name for name, values in moved.items() if not values), ""):
        raise invalid_value("move", bare, f"{bare}=VALUE,VALUE,...")
    moves = {names: values for names, values in asked.moves.items() if names not in moved}
    found = []
    for one, values in product(files, product(*moved.values())):
        own = dict(zip(moved, values))
        fields = {name: int(it) if it.isdecimal() else it for name, it in own.items()}
        typed = (*one.typed, *(word for name, it in own.items() for word in (f"--{name}", it)))
        single = one._replace(raw={**one.raw, **fields}, typed=typed, moves=moves)
        found.append(({CLUSTER: one.file, **own} if asked.beside else own, single))
    return found


def fill_question_defaults(asked: TuningQuestion) -> TuningQuestion:
    """The question with what nobody said: what is feared, and how much clients ask."""
    validate_frequencies(asked.fears)
    singles = [one for _, one in split_by_cluster(asked)]
    calm = [_plain(one._replace(fears=()), one.stores[0]) for one in singles]
    fears, regions = asked.fears, all(one.regions for one in calm)
    if not fears and not any(one.raw.get("faults") for one in singles):
        sizes = {one.nodes for one in calm}
        fears = tuple(default_fault_profiles(regions, bool(asked.beside), sizes))
    if not regions and (fear := next((it for it in fears if it.name.startswith("region")), None)):
        raise invalid_value(
            "fear", fear.name, "a cluster with regions: --link wan-3dc, or your own"
        )
    plain = [_plain(one._replace(fears=fears), one.stores[0]) for one in singles]
    rate = REQUESTS * 1e6 / max(one.nodes * one.load_us for one in plain)
    first, *beside = (_at_rate(one._replace(fears=fears), rate) for one in (asked, *asked.beside))
    return first._replace(beside=tuple(beside))


def _at_rate(asked: TuningQuestion, rate: float) -> TuningQuestion:
    """The question with fewer requests a second, unless it says how many."""
    load = asked.raw.get("workload", {})
    if "rate" in load or rate >= MOST_A_SECOND:
        return asked
    rate = float(f"{rate:.1g}")
    raw = {**asked.raw, "workload": {**load, "rate": rate}}
    return asked._replace(raw=raw, typed=(*asked.typed, "--rate", f"{rate:g}"))


def _scenario(asked: TuningQuestion, policy: str, settings: Mapping[str, str]) -> Scenario:
    """The trial of one setting.  Raises InputError."""
    raw = apply_setting_overrides({**asked.raw, "policy": policy}, settings)
    with warnings.catch_warnings():  # said of one trial, and here are many
        warnings.simplefilter("ignore", InputWarning)
        return from_dict(apply_fault_profiles(raw, asked.fears) if asked.fears else raw)


def _plain(asked: TuningQuestion, policy: str) -> Scenario:
    """The same with what nearly everybody has."""
    return _scenario(asked, policy, _fixed(asked, policy))


# ---- which settings ------------------------------------------------------------------------------
def enumerate_candidates(asked: TuningQuestion) -> list[Candidate]:
    """All that are tried. Raises InputError where there are none to choose among."""
    clusters = split_by_cluster(asked)
    found = [
        one._replace(moved={**own, **one.moved})
        for own, single in clusters
        for policy in single.stores
        for one in _of_store(single, policy, by_itself=len(clusters) == 1)
    ]
    if len(found) < 2:
        takes = "NAME=VALUE,VALUE,... of a setting: there is nothing to choose among"
        raise invalid_value("move", ", ".join(asked.moves) or "nothing", takes)
    if len(found) > MOST:
        raise invalid_value("move", f"{len(found)} settings", f"at most {MOST}: name fewer values")
    _note_ineffective_settings(asked, found)
    return found


def _note_ineffective_settings(asked: TuningQuestion, candidates: Sequence[Candidate]) -> None:
    """Print a note for each varied or typed setting that does not reach the trials."""
    typed = [pair.partition("=")[0] for flag, pair in pairwise(asked.typed) if flag == "--set"]
    names = dict.fromkeys([*typed, *(name for one in candidates for name in one.moved)])
    notes = [note for one in candidates for note in describe_hidden_settings(one.scenario, names)]
    for name in names:
        reasons = [reason_unused(one.scenario, name) for one in candidates]
        if all(reasons):
            notes.append(f"{name} has no effect here, because {reasons[0]}")
    for note in dict.fromkeys(notes):
        warn_input(note)


def _of_store(asked: TuningQuestion, policy: str, by_itself: bool) -> Iterator[Candidate]:
    """Those of one store that its cluster can have. `by_itself`: what the store names moves where
    nobody names anything."""
    fixed = _fixed(asked, policy)
    moves = _moves(asked, policy) if by_itself or asked.moves else {}
    refused: list[InputError] = []
    moved = {
        names: _accepted(asked, policy, fixed, names, moves[names], refused) for names in moves
    }
    # one that this cluster allows a single value of is left as it is
    moved = {
        names: values for names, values in moved.items() if len(values) > 1 or names in asked.moves
    }
    many = [name for names in moved for name in names.split()]
    count = 0
    for values in product(*moved.values()):
        own = {
            name: value
            for names, joined in zip(moved, values)
            for name, value in _apart(names, joined).items()
        }
        try:
            scenario = _scenario(asked, policy, fixed | own)
        except InputError as error:
            refused.append(error)
            continue
        typed = tuple(f"{name}={value}" for name, value in (fixed | own).items())
        yield Candidate(policy, {name: own[name] for name in many}, typed, scenario, asked)
        count += 1
    if refused and not count:
        raise refused[0]


def _accepted(
    asked: TuningQuestion,
    policy: str,
    fixed: Mapping[str, str],
    names: str,
    values: Sequence[str],
    refused: list[InputError],
) -> tuple[str, ...]:
    """The values that this cluster can have."""
    found = []
    for value in values:
        try:
            _scenario(asked, policy, {**fixed, **_apart(names, value)})
            found.append(value)
        except InputError as error:
            refused.append(error)
            if asked.moves.get(names):  # the user typed this value
                raise
    return tuple(found)


def _apart(names: str, joined: str) -> dict[str, str]:
    """`w r` and `1 3` as a value for each name; one name has all that stands there."""
    several = " " in names
    return dict(zip(names.split(), shlex.split(joined) if several else [joined]))


def default_settings_to_vary(policy: str) -> Moves:
    """What a store's settings say of themselves."""
    found = load(policy).Settings.usual
    return found if isinstance(found, Mapping) else {}  # a setting of one's own may be called so


def _fixed(asked: TuningQuestion, policy: str) -> dict[str, str]:
    """What nearly everybody has, where nobody set or moved it."""
    own = {
        *asked.raw.get("settings", {}),
        *(name for names in asked.moves for name in names.split()),
    }
    return {
        names: values[0]
        for names, values in default_settings_to_vary(policy).items()
        if len(values) == 1 and names not in own
    }


def _moves(asked: TuningQuestion, policy: str) -> Moves:
    """The settings that move: those that were named, or all that the store names and nobody set. One
    without values has its usual ones, or all its values if there are few."""
    usual = {
        names: values
        for names, values in default_transaction_settings(
            asked.raw, default_settings_to_vary(policy), policy
        ).items()
        if len(values) > 1
    }
    if not asked.moves:
        own = asked.raw.get("settings", {})
        return {
            names: values for names, values in usual.items() if not own.keys() & {*names.split()}
        }
    found = {}
    for names, values in asked.moves.items():
        if not values:
            known = next((both for both in usual if names in both.split()), "")
            names, values = (known, usual[known]) if known else (names, _all_values(policy, names))
        found[names] = values
    return found


def _all_values(policy: str, name: str) -> tuple[str, ...]:
    """Return all values of a boolean or of a short list of choices, with the default first.

    Raises InputError if there is no such setting, or if the user has to name the values.
    """
    fields = {**fields_of(load(policy).Settings)}
    if name.startswith(PREFIX):
        application = library_of(ClientGroup(library="transactions"), policy)
        fields = {PREFIX + own: field for own, field in fields_of(application.Settings).items()}
    known = {field.removesuffix("_us") for field in fields}
    if not known.issuperset(name.split()):
        near = get_close_matches(name, known, 3) or sorted(known)
        raise invalid_value("move", name, f"a setting of {policy}, such as {', '.join(near)}")
    choices = _choices(fields[name].type) if name in fields else []
    if not 1 < len(choices) <= MOST_CHOICES:
        raise invalid_value("move", name, f"{name}=VALUE,VALUE,...: {policy} names no usual ones")
    choices.sort(key=lambda choice: choice != fields[name].default)
    return tuple(str(one).lower() if isinstance(one, bool) else str(one) for one in choices)


def _choices(kind: Any) -> list[Any]:
    """Return the values of a `bool` or `Literal` type, even an optional one, and otherwise []."""
    if kind is bool:
        return [False, True]
    if get_origin(kind) is Literal:
        return list(get_args(kind))
    inner = [part for part in get_args(kind) if part is not type(None)]
    is_optional = get_origin(kind) in (Union, UnionType) and len(inner) == 1
    return _choices(inner[0]) if is_optional or get_origin(kind) is Annotated else []


def name_candidates(
    settings: Sequence[Candidate], among: Sequence[Candidate] = ()
) -> tuple[str, list[str]]:
    """What tells these settings apart: what it is called (`write / read` of two consistencies), and
    the values of each. `among`: all that were tried, where these are not all."""
    if len({one.policy for one in (*settings, *among)}) > 1:
        stores = [policy_name(one.policy, one.scenario.nodes) for one in settings]
        values = [" / ".join(one.moved.values()) for one in settings]
        return "database", [" ".join(pair).strip() for pair in zip(stores, values)]
    head = apart = differing_setting_names(settings) or list(settings[0].moved)
    if len(apart) > 1 and len({name.rpartition("_")[2] for name in apart}) == 1:
        head = [name.rpartition("_")[0] or name for name in apart]
    found = [" / ".join(one.moved.get(name, "-") for name in apart) for one in settings]
    return " / ".join(head), found


def differing_setting_names(settings: Sequence[Candidate]) -> list[str]:
    """The names of what these have otherwise than one another."""
    names = dict.fromkeys(name for one in settings for name in one.moved)
    return [name for name in names if len({one.moved.get(name) for one in settings}) > 1]


def parse_settings_to_vary(texts: Sequence[str]) -> dict[str, tuple[str, ...]]:
    """From `election_timeout`, `down_after=1s,5s`, `r w=1 1,2 2`, `names=ANY 1 (1, 2),*` and
    `standbys="1,2","1,2,3"`.  Raises InputError."""
    found: dict[str, tuple[str, ...]] = {}
    for text in texts:
        names, equals, values = text.partition("=")
        names = " ".join(names.replace("-", "_").split())
        several = _values(values, len(names.split())) if equals else ()
        mixed = " " in names and not {*names.split()}.isdisjoint(OF_THE_CLUSTER)
        if not names or names in found or several is None or mixed:
            takes = "NAME, or NAME=VALUE,VALUE,..., each name once; a value with a comma in quotes"
            raise invalid_value("move", text, takes)
        found[names] = several
    return found


def _values(text: str, names: int) -> tuple[str, ...] | None:
    """What stands between a text's commas, each once; None where a bracket or a quote is open, or
    a value is missing for one of so many `names`."""
    values, at = [], 0
    while at <= len(text) and (found := VALUE.match(text, at)):
        value, at = found[0].strip(), found.end() + 1
        if text[at - 1 : at] not in ("", ",") or not value:
            return None
        if names == 1:
            values.append(value[1:-1] if value[0] == value[-1] in "'\"" else value)
        elif len(words := _words(value)) == names:
            values.append(shlex.join(words))
        else:
            return None
    return tuple(dict.fromkeys(values))


def _words(value: str) -> list[str]:
    try:
        return shlex.split(value)
    except ValueError:
        return []


# ---- the plain run -------------------------------------------------------------------------------
def format_run_command(asked: TuningQuestion, setting: Candidate, seed: int) -> str:
    """The `capray run` that gives a line's numbers."""
    asked = setting.asked or asked
    words = ["capray", "run", *asked.typed]
    words += ["--policy", setting.policy] if setting.policy != asked.raw.get("policy") else []
    words += [word for pair in setting.typed for word in ("--set", pair)]
    words += [word for fear in asked.fears for word in ("--fear", fear.typed)]
    return shlex.join([*words, "--seed", str(seed)])
