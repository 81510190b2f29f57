"""The input of `capray choose`, and the candidate configurations that follow from it.

A `TuningQuestion` holds the policies, the cluster, the faults, the requirements and the settings to
vary. `enumerate_candidates` expands it into one scenario for each valid combination of values. This
module also names the candidates and formats the `capray run` command that reproduces each of them.
"""

import re
import shlex
import warnings
from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise, product
from types import MappingProxyType, UnionType
from typing import Annotated, Any, Literal, NamedTuple, Union, get_args, get_origin

from capray.addons.choose.constraints import Constraint
from capray.addons.choose.transaction_comparison_metrics import default_transaction_settings
from capray.addons.choose.yearly_cost import validate_frequencies
from capray.common.plain_data import Raw
from capray.errors import InputError, InputWarning, invalid_value, warn_input
from capray.policies import load
from capray.policies.common.ring_sampling import ENOUGH_KEYS
from capray.policies.display_names import policy_name
from capray.policies.profiles import profile_of_settings
from capray.scenario.named_faults import (
    FaultProfile,
    apply_fault_profiles,
    default_fault_profiles,
)
from capray.scenario.parse_settings import fields_of, unknown_setting
from capray.scenario.remote_clients import ClientGroup, library_of
from capray.scenario.scenario import Scenario, from_dict
from capray.scenario.transaction_clients import PREFIX, apply_setting_overrides
from capray.scenario.unused_settings import describe_hidden_settings, reason_unused
from capray.scenario.workload import CONTENDED_WORKLOAD, RATE_FIELDS

# Maps settings to the values to try. Settings that vary together are separated by spaces.
SettingsToVary = Mapping[str, tuple[str, ...]]
# The default number of requests per trial, which is enough to compare percentages.
REQUESTS = 4_000
MOST = 60  # The most candidates that are accepted, because more would take hours.
MOST_CHOICES = 8  # `--vary NAME` tries all values of a setting that has at most this many
OF_THE_CLUSTER = ("nodes", "link", "disk")  # The scenario fields that can be varied like settings.
CLUSTER = "cluster"  # The name of the pseudo-setting whose values are the cluster files.
# Matches one value in a list. Commas inside parentheses or quotes belong to the value.
VALUE = re.compile(r"""(?:\([^()]*\)|"[^"]*"|'[^']*'|[^,()"'])*""")


class TuningQuestion(NamedTuple):
    """A request to compare configurations, as given to `capray choose`.

    Attributes:
        stores: The names of the policies to compare.
        raw: The cluster's scenario as plain data, without the varied settings.
        faults: The faults to test. This is empty if the scenario's own faults are used.
        requirements: The requirements from `--require`.
        vary: The settings to vary, from `--vary`.
        typed: The arguments that every reproducing `capray run` command needs.
        seed: The first seed.
        beside: The same question for each further cluster file.
        file: The name of this cluster's file, if it has one.
        config: The `ClusterConfig` that was read from the files of `--config`, or None.
    """

    stores: tuple[str, ...]
    raw: Raw
    faults: tuple[FaultProfile, ...] = ()
    requirements: tuple[Constraint, ...] = ()
    vary: SettingsToVary = MappingProxyType({})
    typed: tuple[str, ...] = ()
    seed: int = 0
    beside: tuple[TuningQuestion, ...] = ()
    file: str = ""
    config: Any = None


class Candidate(NamedTuple):
    """One configuration that `capray choose` simulates.

    `varied` holds the values of the varied settings. `typed` lists the varied and the fixed settings
    as NAME=VALUE, and `question` is the question for this candidate's cluster.
    """

    policy: str
    varied: Mapping[str, str]
    typed: tuple[str, ...]
    scenario: Scenario
    question: TuningQuestion | None = None


def split_by_cluster(question: TuningQuestion) -> list[tuple[dict[str, str], TuningQuestion]]:
    """Split a tuning question into one for each combination of cluster file, size, link and disk.

    Each question is paired with the values that distinguish its cluster from the others.
    """
    files = [question._replace(beside=()), *question.beside]
    varied = {name: values for name, values in question.vary.items() if name in OF_THE_CLUSTER}
    if bare := next((name for name, values in varied.items() if not values), ""):
        raise invalid_value("vary", bare, f"{bare}=VALUE,VALUE,...")
    vary = {names: values for names, values in question.vary.items() if names not in varied}
    clusters = []
    for variant, values in product(files, product(*varied.values())):
        cluster_values = dict(zip(varied, values))
        fields = {
            name: int(value) if value.isdecimal() else value
            for name, value in cluster_values.items()
        }
        typed = (
            *variant.typed,
            *(word for name, value in cluster_values.items() for word in (f"--{name}", value)),
        )
        single = variant._replace(raw={**variant.raw, **fields}, typed=typed, vary=vary)
        clusters.append(
            (
                {CLUSTER: variant.file, **cluster_values} if question.beside else cluster_values,
                single,
            )
        )
    return clusters


def fill_question_defaults(question: TuningQuestion) -> TuningQuestion:
    """Return the question with default faults and a default workload if it has none.

    Raises InputError for a regional fault in a cluster without regions.
    """
    validate_frequencies(question.faults)
    singles = [cluster for _, cluster in split_by_cluster(question)]
    calm = [
        _baseline_scenario(cluster._replace(faults=()), cluster.stores[0]) for cluster in singles
    ]
    faults = question.faults
    zones = all(cluster.zones for cluster in calm)
    regions = all(cluster.regions and not cluster.has_zones for cluster in calm)
    if not faults and not any(cluster.raw.get("faults") for cluster in singles):
        sizes = {cluster.nodes for cluster in calm}
        faults = tuple(default_fault_profiles(regions, bool(question.beside), sizes, zones))
    if not regions and (fault := next((it for it in faults if "region" in it.name), None)):
        raise invalid_value(
            "fault",
            fault.name,
            "a cluster with regions, from --link wan-3dc or from a scenario file",
        )
    plain = [
        _baseline_scenario(cluster._replace(faults=faults), cluster.stores[0])
        for cluster in singles
    ]
    workload = _default_workload(plain, [it._replace(faults=faults) for it in singles])
    first, *beside = (
        with_workload_defaults(cluster._replace(faults=faults), workload)
        for cluster in (question, *question.beside)
    )
    return first._replace(beside=tuple(beside))


def _default_workload(baselines: Sequence[Scenario], clusters: Sequence[TuningQuestion]) -> Raw:
    """Return the rate and the number of keys of all candidates, which must expose their anomalies.

    This is `CONTENDED_WORKLOAD`, with two exceptions. Its rate is lowered so that a trial has about
    `REQUESTS` requests, and keys are added while their placement would decide a candidate's result.
    """
    rate = REQUESTS * 1e6 / max(it.nodes * it.load_us for it in baselines)
    scenarios = [
        candidate.scenario
        for cluster in clusters
        for policy in cluster.stores
        for candidate in _candidates_for_policy(cluster, policy, by_itself=len(clusters) == 1)
    ]
    keys = CONTENDED_WORKLOAD["keys"]
    while keys < ENOUGH_KEYS and any(
        profile_of_settings(it.policy_class).sampling_warning(it.policy_settings, it.nodes, keys)
        for it in scenarios
    ):
        keys += 1
    return {"rate": min(float(f"{rate:.1g}"), CONTENDED_WORKLOAD["rate"]), "keys": keys}


def with_workload_defaults(question: TuningQuestion, defaults: Raw) -> TuningQuestion:
    """Add the fields of a workload that the user has not set, to the trials and their commands."""
    load = question.raw.get("workload", {})
    given = {*load} if RATE_FIELDS.isdisjoint(load) else {*load, *RATE_FIELDS}
    added = {name: value for name, value in defaults.items() if name not in given}
    options = [word for name, value in added.items() for word in (f"--{name}", f"{value:g}")]
    raw = {**question.raw, "workload": {**load, **added}}
    return question._replace(raw=raw, typed=(*question.typed, *options))


def _scenario(question: TuningQuestion, policy: str, settings: Mapping[str, str]) -> Scenario:
    """Build the scenario for a policy with these settings, or raise InputError."""
    raw = apply_setting_overrides({**question.raw, "policy": policy}, settings)
    with warnings.catch_warnings():  # Notes would repeat for every candidate.
        warnings.simplefilter("ignore", InputWarning)
        if question.faults:
            raw = apply_fault_profiles(raw, question.faults)
        return from_dict(question.config.with_planned_stops(raw) if question.config else raw)


def _baseline_scenario(question: TuningQuestion, policy: str) -> Scenario:
    """Build a policy's scenario with its customary settings and nothing varied."""
    return _scenario(question, policy, _fixed_settings(question, policy))


# ---- which settings ------------------------------------------------------------------------------
def enumerate_candidates(question: TuningQuestion) -> list[Candidate]:
    """Return every valid combination of cluster, policy and varied settings.

    Raises InputError if there are fewer than two or more than `MOST` combinations.
    """
    clusters = split_by_cluster(question)
    candidates = [
        candidate._replace(varied={**cluster_values, **candidate.varied})
        for cluster_values, single in clusters
        for policy in single.stores
        for candidate in _candidates_for_policy(single, policy, by_itself=len(clusters) == 1)
    ]
    if len(candidates) < 2:
        takes = "NAME=VALUE,VALUE,... for a setting, because there is nothing to choose among"
        raise invalid_value("vary", ", ".join(question.vary) or "nothing", takes)
    if len(candidates) > MOST:
        raise invalid_value(
            "vary", f"{len(candidates)} configurations", f"at most {MOST}, so list fewer values"
        )
    _note_ineffective_settings(question, candidates)
    return candidates


def _note_ineffective_settings(question: TuningQuestion, candidates: Sequence[Candidate]) -> None:
    """Print a note for each varied or typed setting that does not reach the trials."""
    typed = [pair.partition("=")[0] for flag, pair in pairwise(question.typed) if flag == "--set"]
    names = dict.fromkeys(
        [*typed, *(name for candidate in candidates for name in candidate.varied)]
    )
    notes = [
        note
        for candidate in candidates
        for note in describe_hidden_settings(candidate.scenario, names)
    ]
    for name in names:
        reasons = [reason_unused(candidate.scenario, name) for candidate in candidates]
        if all(reasons):
            notes.append(f"{name} has no effect here, because {reasons[0]}")
    for note in dict.fromkeys(notes):
        warn_input(note)


def _candidates_for_policy(
    question: TuningQuestion, policy: str, by_itself: bool
) -> Iterator[Candidate]:
    """Yield the valid candidates of one policy on one cluster.

    If `by_itself` is true and the user named no settings to vary, the policy's usual ones vary.
    """
    fixed = _fixed_settings(question, policy)
    vary = _settings_to_vary(question, policy) if by_itself or question.vary else {}
    refused: list[InputError] = []
    varied = {
        names: _accepted_values(question, policy, fixed, names, vary[names], refused)
        for names in vary
    }
    # Do not vary a setting if only one of its usual values is valid on this cluster.
    varied = {
        names: values
        for names, values in varied.items()
        if len(values) > 1 or names in question.vary
    }
    many = [name for names in varied for name in names.split()]
    count = 0
    for values in product(*varied.values()):
        own = {
            name: value
            for names, joined in zip(varied, values)
            for name, value in _split_joint_values(names, joined).items()
        }
        try:
            scenario = _scenario(question, policy, fixed | own)
        except InputError as error:
            refused.append(error)
            continue
        # A usual setting that has no effect in this candidate's mode keeps its first value.
        if not question.vary and any(
            joined != varied[names][0] and all(reason_unused(scenario, n) for n in names.split())
            for names, joined in zip(varied, values)
        ):
            continue
        typed = tuple(f"{name}={value}" for name, value in (fixed | own).items())
        yield Candidate(policy, {name: own[name] for name in many}, typed, scenario, question)
        count += 1
    if refused and not count:
        raise refused[0]


def _accepted_values(
    question: TuningQuestion,
    policy: str,
    fixed: Mapping[str, str],
    names: str,
    values: Sequence[str],
    refused: list[InputError],
) -> tuple[str, ...]:
    """Return the values that are valid on this cluster, and append the errors to `refused`.

    An invalid value that the user typed raises InputError instead. A usual value that does not suit
    the cluster's size, such as a replication factor above the number of nodes, is left out.
    """
    accepted, fitting = [], []
    for value in values:
        try:
            scenario = _scenario(question, policy, {**fixed, **_split_joint_values(names, value)})
        except InputError as error:
            refused.append(error)
            if question.vary.get(names):  # The user typed this value.
                raise
            continue
        accepted.append(value)
        if not any(scenario.policy_settings.cluster_notes(scenario.nodes)):
            fitting.append(value)
    return tuple(accepted if question.vary.get(names) or not _fits(question, policy) else fitting)


def _fits(question: TuningQuestion, policy: str) -> bool:
    """Return whether the user's own settings suit the size of the cluster."""
    try:
        scenario = _baseline_scenario(question, policy)
    except InputError:  # A varied setting may make the configuration valid.
        return True
    return not any(scenario.policy_settings.cluster_notes(scenario.nodes))


def _split_joint_values(names: str, joined: str) -> dict[str, str]:
    """Pair jointly varied names with their values, so "w r" and "1 3" give w=1 and r=3."""
    several = " " in names
    return dict(zip(names.split(), shlex.split(joined) if several else [joined]))


def default_settings_to_vary(policy: str) -> SettingsToVary:
    """Return the settings and values that a policy lists in `Settings.usual`."""
    usual = load(policy).Settings.usual
    # A custom policy may have a setting named `usual`.
    return usual if isinstance(usual, Mapping) else {}


def _fixed_settings(question: TuningQuestion, policy: str) -> dict[str, str]:
    """Return the policy's usual settings that have one value and were neither set nor varied."""
    own = {
        *question.raw.get("settings", {}),
        *(name for names in question.vary for name in names.split()),
    }
    return {
        names: values[0]
        for names, values in default_settings_to_vary(policy).items()
        if len(values) == 1 and names not in own
    }


def _settings_to_vary(question: TuningQuestion, policy: str) -> SettingsToVary:
    """Return the settings to vary for a policy, with their values.

    These are the settings from `--vary`, or else the policy's usual ones that the user has not set.
    A setting without values gets its usual values, or all its values if there are few.
    """
    usual = {
        names: values
        for names, values in default_transaction_settings(
            question.raw, default_settings_to_vary(policy), policy
        ).items()
        if len(values) > 1
    }
    if not question.vary:
        user_settings = question.raw.get("settings", {})
        return {
            names: values
            for names, values in usual.items()
            if not user_settings.keys() & {*names.split()}
        }
    vary = {}
    for names, values in question.vary.items():
        if not values:
            known = next((both for both in usual if names in both.split()), "")
            names, values = (known, usual[known]) if known else (names, _all_values(policy, names))
        vary[names] = values
    return vary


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
        raise unknown_setting("vary", name, policy, fields)
    choices = _choices(fields[name].type) if name in fields else []
    if not 1 < len(choices) <= MOST_CHOICES:
        raise invalid_value(
            "vary", name, f"{name}=VALUE,VALUE,..., because {policy} has no default values to try"
        )
    choices.sort(key=lambda choice: choice != fields[name].default)
    return tuple(
        str(choice).lower() if isinstance(choice, bool) else str(choice) for choice in choices
    )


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
    """Return a column heading and a name for each candidate, from the settings that differ.

    A suffix that all those settings share is dropped, as in the heading "write / read". If several
    policies are compared, the heading is "database", and each name has the database and all of its
    varied values. `among` holds all candidates if `settings` is only a subset.
    """
    if len({candidate.policy for candidate in (*settings, *among)}) > 1:
        stores = [policy_name(candidate.policy, candidate.scenario.nodes) for candidate in settings]
        values = [" / ".join(candidate.varied.values()) for candidate in settings]
        return "database", [" ".join(pair).strip() for pair in zip(stores, values)]
    head = apart = differing_setting_names(settings) or list(settings[0].varied)
    if len(apart) > 1 and len({name.rpartition("_")[2] for name in apart}) == 1:
        head = [name.rpartition("_")[0] or name for name in apart]
    labels = [
        " / ".join(candidate.varied.get(name, "-") for name in apart) for candidate in settings
    ]
    return " / ".join(head), labels


def differing_setting_names(settings: Sequence[Candidate]) -> list[str]:
    """Return the names of the varied settings whose values differ among these candidates."""
    names = dict.fromkeys(name for candidate in settings for name in candidate.varied)
    return [
        name for name in names if len({candidate.varied.get(name) for candidate in settings}) > 1
    ]


def parse_settings_to_vary(texts: Sequence[str]) -> dict[str, tuple[str, ...]]:
    """Parse the values of `--vary` into a mapping from setting names to values.

    Accepted forms include `election_timeout`, `down_after=1s,5s`, `r w=1 1,2 2`, `names=ANY 1 (1,
    2),*` and `standbys="1,2","1,2,3"`. Raises InputError for any other form.
    """
    vary: dict[str, tuple[str, ...]] = {}
    for text in texts:
        names, equals, values = text.partition("=")
        names = " ".join(names.replace("-", "_").split())
        parsed = _values(values, len(names.split())) if equals else ()
        mixed = " " in names and not {*names.split()}.isdisjoint(OF_THE_CLUSTER)
        if not names or names in vary or parsed is None or mixed:
            takes = "NAME or NAME=VALUE,VALUE,..., with each name once and a value with a comma in quotes"
            raise invalid_value("vary", text, takes)
        vary[names] = parsed
    return vary


def _values(text: str, names: int) -> tuple[str, ...] | None:
    """Split a comma-separated list of values, and remove duplicates.

    Returns None if a parenthesis or quote is unclosed, or if an entry does not have one value for
    each of the `names` settings.
    """
    values, at = [], 0
    while at <= len(text) and (match := VALUE.match(text, at)):
        value, at = match[0].strip(), match.end() + 1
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
def format_run_command(question: TuningQuestion, setting: Candidate, seed: int) -> str:
    """Return the `capray run` command that reproduces a candidate's trial with this seed."""
    question = setting.question or question
    words = ["capray", "run", *question.typed]
    words += ["--policy", setting.policy] if setting.policy != question.raw.get("policy") else []
    words += [word for pair in setting.typed for word in ("--set", pair)]
    words += [word for fault in question.faults for word in ("--fault", fault.typed)]
    return shlex.join([*words, "--seed", str(seed)])
