"""The result of `capray choose` as data that the terminal and the HTML report display.

`build_recommendation` combines the advice, a table row for each configuration and the lines for the
database's configuration files. The table shows the same seed for every configuration instead of
means, so that `capray run` reproduces its numbers exactly.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

import msgspec

from capray.addons.choose.comparison_metrics import (
    ANSWERED,
    AT_WORST,
    CUT_OFF,
    LOST,
    OTHERS,
    SAME,
    Criterion,
)
from capray.addons.choose.elimination_race import Standing
from capray.addons.choose.prose import RecommendationText, format_setting_values
from capray.addons.choose.question import (
    Candidate,
    differing_setting_names,
    format_run_command,
    name_candidates,
)
from capray.addons.choose.ranking import Findings
from capray.addons.choose.trials import CandidateTrials
from capray.common.plain_data import Row
from capray.common.theme import join_names, percent
from capray.errors import show_us
from capray.measures.reading_types import NEVER, Kind
from capray.measures.readings import read
from capray.measures.wording import NO_VALUE, explain_bounds, mark_bound
from capray.policies.common.render_config_files import format_value, render_config_files
from capray.scenario.scenario import Scenario

DASH = "\u2013"
FEW = 4  # If one of at most this many candidates is best, all of them are shown.
ALWAYS = (CUT_OFF, OTHERS, ANSWERED, AT_WORST, LOST)  # The columns to show if no metric differs.


class SettingRow(NamedTuple):
    """One configuration's row in the table of `capray choose`.

    Attributes:
        number: The candidate's index.
        name: The values of its varied settings.
        called: A name that is understandable without the column heading.
        cells: The formatted value for each column.
        ranges: The 95% confidence interval of the mean for each column.
        gives_up: A description of where other configurations are better.
        command: The `capray run` command that reproduces the cells.
        runs: The number of trials that the candidate had.
        than: The name of the preferred configuration, or "" if this one is recommended.
        left_out: Sentences that say which of the candidate's means leave out trials, or "".
        is_proven: False if a bound leaves open whether this configuration is better than `than`.
    """

    number: int
    name: str
    called: str
    cells: tuple[str, ...]
    ranges: tuple[str, ...]
    gives_up: str
    command: str
    runs: int
    than: str
    left_out: str = ""
    is_proven: bool = True


class ConfigSnippet(NamedTuple):
    """Lines to copy into a database's configuration files, with the notes that belong to them.

    Attributes:
        title: The heading, which may be empty.
        files: The lines, by the file or the command that takes them.
        steps: What the user must also do to change a running cluster.
        prices: The drawbacks of the change.
        testing: Sentences on how the lines were tested.
        untried: The settings whose lines were never tried on a real server.
    """

    title: str
    files: Mapping[str, Sequence[str]]
    steps: tuple[str, ...] = ()
    prices: tuple[str, ...] = ()
    testing: str = ""
    untried: tuple[str, ...] = ()

    @property
    def code(self) -> list[str]:
        """All lines, each group under a comment that names its file."""
        return [line for file, lines in self.files.items() for line in (f"# {file}", *lines)]

    @property
    def notes(self) -> dict[str, tuple[str, ...]]:
        """The steps and the prices by their headings, if there are any."""
        notes = {"To apply the change": self.steps, "Price of the change": self.prices}
        return {heading: sentences for heading, sentences in notes.items() if sentences}

    def notes_as_json(self) -> dict[str, list[str]]:
        """Return the fields that `--json` prints beside the lines."""
        return {"prices": [*self.prices], "steps": [*self.steps], "untried": [*self.untried]}


class Recommendation(NamedTuple):
    """Everything that `capray choose` reports.

    Attributes:
        about: A description of the cluster and the faults.
        advice: The advice.
        remark: Remarks on equivalent or surprisingly bad values.
        named: The heading of the column of configuration names.
        heads: The two heading lines of each metric column.
        lines: The table's rows, best first.
        left_out: The number of configurations that the table omits.
        tradeoff: The trade-off that no configuration avoided, or "".
        why: The explanation of that trade-off.
        certain: Whether the ranking is settled.
        seed: The seed whose results the table shows.
        shared: A sentence on the varied settings that are the same in all rows.
        to_copy: The configuration file lines for the recommended configurations.
        jitter: A description of how jitter changes the result, if that was tested.
        advised: The recommended configurations, from which `to_copy` was built.
        every: Whether all configurations and their confidence intervals were requested.
        bounds: Sentences that explain the marks of bounds in the table, or "".
    """

    about: str
    advice: str
    remark: str
    named: str
    heads: tuple[tuple[str, str], ...]
    lines: tuple[SettingRow, ...]
    left_out: int
    tradeoff: str
    why: str
    certain: bool
    seed: int
    shared: str = ""
    to_copy: tuple[ConfigSnippet, ...] = ()
    jitter: str = ""
    every: bool = False
    advised: tuple[Candidate, ...] = ()
    bounds: str = ""


def build_recommendation(
    trials: CandidateTrials, standing: Standing, every: bool = False
) -> Recommendation:
    """Build the recommendation from a finished race. With `every`, list all configurations."""
    findings = Findings(trials, standing)
    text = RecommendationText(findings)
    few = len(findings.best) == 1 and len(trials.settings) <= FEW
    numbers = [*findings.best, *findings.others] if every or few else findings.best
    settings = [trials.settings[number] for number in numbers]
    table = _Table(findings, numbers)
    advised = tuple(trials.settings[number] for number in text.advised)
    tradeoff, why = text.impossible()
    return Recommendation(
        about=text.about(),
        advice=text.advice,
        remark=text.remark(),
        named=table.named,
        heads=tuple(count.head for count in table.counts),
        lines=tuple(map(table.line, numbers)),
        left_out=len(trials.settings) - len(numbers),
        tradeoff=tradeoff,
        why=why,
        certain=standing.certain or len(findings.best) < 2,
        seed=findings.seed,
        every=every,
        shared="" if text.stores else _shared(settings, trials.settings),
        to_copy=build_snippets(
            advised, lambda it, values: ConfigSnippet("", render_config_files(it.policy, values))
        ),
        advised=advised,
        bounds=" ".join(
            explain_bounds(
                read(findings.row(number), count.column)
                for number in numbers
                for count in table.counts
            )
        ),
    )


def _shared(shown: Sequence[Candidate], tried: Sequence[Candidate]) -> str:
    """Name the varied settings that are the same in all shown rows, which the row names omit."""
    apart = differing_setting_names(shown)
    names = [
        name
        for name in differing_setting_names(tried)
        if name not in apart and name in shown[0].varied
    ]
    return f"All rows have {format_setting_values(shown[0], names)}." if names and apart else ""


def typed_settings(candidate: Candidate) -> dict[str, str]:
    """Return the varied and the fixed settings of a candidate, as `--set` takes them."""
    return dict(pair.split("=", 1) for pair in candidate.typed)


def build_snippets(
    advised: Sequence[Candidate],
    write: Callable[[Candidate, Mapping[str, str]], ConfigSnippet],
    current: Candidate | None = None,
) -> tuple[ConfigSnippet, ...]:
    """Return the configuration lines of the first candidate, and the changes for a second.

    `write` turns some of a candidate's settings into a snippet. The settings that the `current`
    configuration already has are left out for the first candidate.
    """
    first, *others = advised
    title = "Configuration for the first option:" if others else "Configuration:"
    snippets = [write(first, changed_settings(first, current))._replace(title=title)]
    snippets += [
        write(it, changed_settings(it, first))._replace(title="Changes for the second option:")
        for it in others
    ]
    return tuple(snippet for snippet in snippets if snippet.files)


def changed_settings(candidate: Candidate, base: Candidate | None) -> dict[str, str]:
    """Return the settings in which a candidate differs from `base`, or all its varied settings."""
    if base is None or base.policy != candidate.policy:
        typed = typed_settings(candidate)
        return {name.removesuffix("_us"): typed[name] for name in typed if name in candidate.varied}
    own, other = setting_values(candidate.scenario), setting_values(base.scenario)
    typed = typed_settings(candidate)
    # The table of keys knows only the policy's settings, so a client's settings can be left out.
    names = [name.removesuffix("_us") for name in (*typed, *typed_settings(base))]
    return {name: typed.get(name, own[name]) for name in names if own.get(name) != other.get(name)}


def setting_values(scenario: Scenario) -> dict[str, str]:
    """Return every setting of a scenario, including the defaults, as `--set` takes it."""
    return {
        name.removesuffix("_us"): show_us(value)
        if name.endswith("_us") and value
        else format_value(value)
        for name, value in msgspec.structs.asdict(scenario.policy_settings).items()
    }


class _Table:
    """A builder of table rows, whose columns are the criteria on which the candidates differ.

    Lost writes and required metrics have a column even if all candidates have the same value.
    """

    def __init__(self, findings: Findings, numbers: Sequence[int]) -> None:
        self.found, self.trials = findings, findings.trials
        settings = [self.trials.settings[number] for number in numbers]
        self.named, names = name_candidates(settings, self.trials.settings)
        self.names = dict(zip(numbers, names))
        differing = [it for it in findings.counts if it.head[1] and findings.tells(it, numbers)]
        shown, required = (
            differing or ALWAYS,
            {requirement.measure for requirement in findings.requirements},
        )
        self.counts = [
            count
            for count in findings.counts
            if count in shown
            or self._loses(count, numbers)
            or count.head[1]
            and count.column in required
        ]

    def _loses(self, count: Criterion, candidates: Sequence[int]) -> bool:
        """Return whether a criterion counts lost writes, and one of the candidates lost some."""
        is_loss = count.column in ("lost_writes", "transfers_lost")
        return is_loss and any(any(self.found.losses(candidate)) for candidate in candidates)

    def line(self, candidate: int) -> SettingRow:
        """Build the table row of a candidate."""
        findings, than = self.found, self.found.instead_of(candidate)
        return SettingRow(
            number=candidate,
            name=self.names[candidate],
            called=self._called(candidate),
            cells=tuple(_cell(count, findings.row(candidate)) for count in self.counts),
            ranges=tuple(self._range(candidate, count) for count in self.counts),
            gives_up=self._gives_up(candidate),
            command=format_run_command(
                self.trials.question, self.trials.settings[candidate], findings.seed_of(candidate)
            ),
            runs=len(self.trials.rows[candidate]),
            than="" if than == candidate else self.names[than],
            left_out=findings.describe_left_out(candidate),
            is_proven=than == candidate or findings.is_surely_as_good(than, candidate),
        )

    def _range(self, candidate: int, count: Criterion) -> str:
        summary = self.found.summaries[candidate][count.column]
        if self.found.means[candidate][count.column] == NEVER:
            return "unbounded"
        if summary.low is None or summary.high is None:
            return ""
        kind = summary.reading.kind
        most = 1.0 if count.show is percent else summary.high
        low, high = count.show(max(0.0, summary.low)), count.show(min(summary.high, most))
        return (
            mark_bound(low, kind)
            if low == high
            else " to ".join(mark_bound(end, kind) for end in (low, high))
        )

    def _gives_up(self, candidate: int) -> str:
        """Describe a candidate's values on the criteria where it is behind a remaining candidate, and
        the writes that it lost.
        """
        row, lacks = self.found.row(candidate), self.found.costs(candidate)
        lacks += [
            count
            for count in self.counts
            if count not in lacks and self._loses(count, [candidate]) and count.value(row)
        ]
        costs = [count.describe_cost(row) + self._unavoidable_loss(count) for count in lacks]
        return join_names([*dict.fromkeys(filter(None, costs))]) if any(costs) else ""

    def _unavoidable_loss(self, count: Criterion) -> str:
        """Return a remark on the fraction of requests that fail even in the most available
        configuration. The result is "" for other criteria than availability, or if few fail.
        """
        if count not in (ANSWERED, AT_WORST):
            return ""
        loss = 1 - max(
            count.value(self.found.row(candidate)) or 0.0 for candidate in self.found.left
        )
        return (
            f" ({percent(loss)} fail even in the most available configuration)"
            if loss > SAME
            else ""
        )

    def _called(self, candidate: int) -> str:
        """Return a name for a candidate that needs no column heading, such as "down_after=5s".

        A consistency level that is the same for writes and reads is named once, as in "QUORUM".
        """
        words, heads = self.names[candidate].split(" / "), self.named.split(" / ")
        if words[0].isupper():
            return words[0] if len({*words}) == 1 else self.names[candidate]
        if len(words) != len(heads) or heads in (["database"], ["cluster"]):
            return self.names[candidate]
        own, *others = ["=".join(pair) for pair in zip(heads, words)]
        return f"{own} with {join_names(others)}" if others else own


def _cell(count: Criterion, row: Row) -> str:
    kind = read(row, count.column).kind
    if (value := count.value(row)) is None:
        return NO_VALUE if kind is Kind.UNKNOWN else DASH
    return mark_bound(count.show(value), kind)
