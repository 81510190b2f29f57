"""Find and describe the trials with an anomaly that a summary of a sweep would otherwise hide.

An anomaly is a consistency violation, such as a lost write or a stale read.

A table shows one point of a sweep, and a figure shows a few metrics. Each summary therefore passes
all its rows to `find_hidden_trials`, with a function that says which anomalies it shows. If the
summary shows neither a configuration's anomaly nor a worse one, that configuration gets a sentence
and a command that replays one trial. The other anomalous trials are only counted, so that the
summary stays short.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from capray.common.plain_data import Row
from capray.common.theme import (
    bracket_qualifier,
    format_count,
    format_duration,
    join_names,
    with_article,
)
from capray.measures.definition import Anomaly
from capray.measures.findings import findings_of
from capray.record.stored_records import is_real
from capray.sweep.running.trial_replay import replay_command, scenario_toml

if TYPE_CHECKING:
    from capray.sweep.storage.manifest import Manifest

MOST_NAMED = 3  # Further configurations get no sentence of their own.


class Replay(NamedTuple):
    """The shell command that replays a trial, and the line that introduces the command."""

    introduction: str
    command: str


class HiddenTrials(NamedTuple):
    """What a summary must add about the anomalous trials that it does not show.

    `findings` has the sentences on the anomalies of which the summary shows nothing, and `replays`
    has their commands. `counts` has the numbers of trials with the other anomalies. `by_label`
    has the anomalies of each configuration that has a finding.
    """

    findings: tuple[str, ...] = ()
    replays: tuple[Replay, ...] = ()
    counts: str = ""
    by_label: Mapping[str, Collection[Anomaly]] = {}


def has_lost_writes(row: Row) -> bool:
    """Return whether a trial lost an acknowledged write."""
    return Anomaly.LOST_WRITES in findings_of(row).anomalies


def anomalies_of(row: Row) -> list[Anomaly]:
    """Return the kinds of anomaly that a trial had, worst first.

    The list has at most one anomaly that concerns reads. For example, a non-linearizable trial with
    stale reads is listed only as non-linearizable, because both show the same problem.
    """
    kinds = []
    for kind in findings_of(row).anomalies:
        kinds.append(kind)
        if kind.is_of_reads:
            break
    return kinds


def count_anomalies(rows: Sequence[Row]) -> dict[Anomaly, int]:
    """Return the number of trials with each kind of anomaly that occurred, worst first."""
    counts = Counter(kind for row in rows for kind in anomalies_of(row))
    return {kind: counts[kind] for kind in Anomaly if counts[kind]}


def find_hidden_trials(
    rows: Sequence[Row],
    names: Mapping[str, str],
    is_shown: Callable[[Row, Anomaly], bool],
    manifest: Manifest | None = None,
) -> HiddenTrials:
    """Return sentences and replay commands for the anomalous trials that a summary does not show.

    `is_shown` says whether the summary shows an anomaly of a row, and `names` maps labels to
    display names. Without `manifest`, the result has no commands.
    """
    trials: dict[str, list[Row]] = {}
    for row in rows:
        trials.setdefault(row["label"], []).append(row)
    hidden: dict[str, list[Anomaly]] = {}
    partly_shown: dict[str, list[Anomaly]] = {}
    for label, own in trials.items():
        cases = {(anomaly, is_shown(row, anomaly)) for row in own for anomaly in anomalies_of(row)}
        target = hidden
        for anomaly in Anomaly:
            if (anomaly, True) in cases:
                target = partly_shown
            if (anomaly, False) in cases:
                target.setdefault(label, []).append(anomaly)

    def describe(label: str, anomalies: Sequence[Anomaly]) -> str:
        return describe_configuration(bracket_qualifier(names[label]), anomalies, trials[label])

    labels = sorted(hidden, key=lambda label: list(Anomaly).index(hidden[label][0]))
    # Counting a single further configuration would be no shorter than naming it.
    named = labels if len(labels) <= MOST_NAMED + 1 else labels[:MOST_NAMED]
    findings = [describe(label, hidden[label]) for label in named]
    if others := labels[len(named) :]:
        subject = f"{len(others):,} other configurations"
        own = [row for label in others for row in trials[label]]
        findings.append(
            f"Of the {format_count(len(own), 'trial')} of {subject}, {_describe_trials(own)}."
        )
    replays = (
        _list_replays(manifest, trials, names, {it: hidden[it][0] for it in named})
        if manifest
        else ()
    )
    if len(partly_shown) > MOST_NAMED:
        counts = f"Of the sweep's {format_count(len(rows), 'trial')}, {_describe_trials(rows)}."
    else:
        counts = " ".join(describe(label, own) for label, own in partly_shown.items())
    return HiddenTrials(tuple(findings), tuple(replays), counts, hidden)


def list_configurations_with(
    anomaly: Anomaly, rows: Sequence[Row], names: Mapping[str, str], first: Collection[str] = ()
) -> str:
    """Return a sentence that accounts for every configuration in which some trial had `anomaly`.

    An example is `CP was not linearizable in 4 of its 18 trials, and AP in 18 of 18.` The labels in
    `first` are named first, because a long list ends with a count of the other configurations.
    """
    totals = Counter(row["label"] for row in rows)
    counts = Counter(row["label"] for row in rows if anomaly in findings_of(row).anomalies)
    is_loss = anomaly is Anomaly.LOST_WRITES
    unchecked = {it["label"] for it in rows if is_loss and anomaly in findings_of(it).unchecked}

    def count(*labels: str) -> str:
        bound = "" if unchecked.isdisjoint(labels) else "at least "
        return f"{bound}{sum(counts[it] for it in labels):,} of"

    lead, *others = sorted(counts, key=lambda label: label not in first)
    named = others if len(others) <= MOST_NAMED + 1 else others[:MOST_NAMED]
    trials = f"{count(lead)} its {totals[lead]:,} trials" if totals[lead] > 1 else "its only trial"
    clauses = [f"{bracket_qualifier(names[lead])} {anomaly.value} in {trials}"]
    clauses += (f"{bracket_qualifier(names[it])} in {count(it)} {totals[it]:,}" for it in named)
    if rest := others[len(named) :]:
        total = sum(totals[it] for it in rest)
        clauses.append(f"{len(rest):,} other configurations in {count(*rest)} {total:,}")
    return f"{', and '.join(filter(None, [', '.join(clauses[:-1]), clauses[-1]]))}."


def _list_replays(
    manifest: Manifest,
    trials: Mapping[str, Sequence[Row]],
    names: Mapping[str, str],
    findings: Mapping[str, Anomaly],
) -> Iterator[Replay]:
    """Yield a command that replays one anomalous trial for each configuration in `findings`.

    `findings` maps each label to the anomaly to replay, `trials` to its rows, and `names` to its
    display name. Writes that last-write-wins discarded get no command, because that happens by
    design.

    A custom policy that lost writes gets a command even if it is not in `findings`. The reason is
    that only a replay shows whether the policy itself had reported those writes.
    """
    lossy = [label for label, own in trials.items() if any(map(is_loss_of_custom_policy, own))]
    losses = dict.fromkeys(lossy[:MOST_NAMED], Anomaly.LOST_WRITES)
    for label, anomaly in {**findings, **losses}.items():
        if anomaly is Anomaly.DISCARDED_WRITES:
            continue
        name = bracket_qualifier(names[label])
        trial = (
            f"such a trial of {name}"
            if label in findings
            else f"a trial in which {name} lost writes"
        )
        example = next(row for row in trials[label] if anomaly in anomalies_of(row))
        if replay := build_replay(manifest, example, trial):
            yield replay


def is_loss_of_custom_policy(row: Row) -> bool:
    """Return whether a trial of a policy that is not part of capray lost a write."""
    policy = str(row.get("policy"))
    return ":" in policy and not policy.startswith("capray.") and has_lost_writes(row)


def _format_trial_count(rows: Sequence[Row], anomaly: Anomaly) -> str:
    """Format the number of trials that have an anomaly, such as "3".

    For lost writes, the text is "at least 3" if some trials could not be checked for them.
    """
    is_open = anomaly is Anomaly.LOST_WRITES and any(
        anomaly in findings_of(row).unchecked for row in rows
    )
    return f"{'at least ' if is_open else ''}{count_anomalies(rows)[anomaly]:,}"


def describe_configuration(name: str, anomalies: Sequence[Anomaly], rows: Sequence[Row]) -> str:
    """Return a sentence such as `CP was not linearizable in 4 of its 18 trials.`"""
    worst, *others = anomalies
    trials = f"{_format_trial_count(rows, worst)} of its {format_count(len(rows), 'trial')}"
    sentence = f"{name} {worst.value} in {trials if len(rows) > 1 else 'its only trial'}"
    if others:
        sentence += f", and {describe_other_anomalies(others)}"
    if len(others) == 1 and len(rows) > 1:
        sentence += f" in {_format_trial_count(rows, others[0])}"
    return f"{sentence}."


def describe_other_anomalies(kinds: Sequence[Anomaly]) -> str:
    """Return the end of a sentence about a configuration's lesser anomalies `kinds`.

    A single kind is named. Several are counted, as in "had 2 other kinds of anomaly".
    """
    return kinds[0].value if len(kinds) == 1 else f"had {len(kinds)} other kinds of anomaly"


def _describe_trials(rows: Sequence[Row]) -> str:
    """Return a clause such as `2 lost acknowledged writes and 6 were not linearizable`."""
    counts = count_anomalies(rows)
    named = list(counts) if len(counts) <= MOST_NAMED else list(counts)[:1]
    clauses = [
        f"{_format_trial_count(rows, kind)} {describe_anomaly(kind, counts[kind])}"
        for kind in named
    ]
    if others := sum(any(kind not in named for kind in anomalies_of(row)) for row in rows):
        clauses.append(f"{others:,} had other anomalies")
    return join_names(clauses)


def describe_anomaly(kind: Anomaly, subjects: int) -> str:
    """Return a phrase for an anomaly, such as "was not linearizable".

    `subjects` is the number of trials or configurations that the sentence is about. Unless it is 1,
    "was" becomes "were".
    """
    return kind.value if subjects == 1 else kind.value.replace("was", "were")


def build_replay(manifest: Manifest, row: Row, trial: str) -> Replay | None:
    """Return the shell command that replays a row's trial, with a sentence that introduces it.

    `trial` is the phrase by which that sentence refers to the trial. The result is None unless the
    row is a simulated trial of a sweep.
    """
    if "key" in row:  # A report may have added the partition's topology to the label.
        row = row | {"label": row["key"].rsplit("|", 3)[0]}
    if is_real(manifest) or scenario_toml(manifest, row) is None:
        return None
    place = format_count(row["nodes"], "node")
    if row["duration_us"]:
        place += " with " + with_article(f"{format_duration(row['duration_us'])} partition")
    return Replay(f"To replay {trial}, on {place}, run:", replay_command(manifest, row))
