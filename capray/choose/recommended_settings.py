"""The answer: which settings to take, what each gives up, and the lines for the configuration.

Decides: what stands in it.
May not know: how trials were run, how this is printed or drawn.

The numbers are those of a single run, the same seed for all, which anybody can run again.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from capray.choose.comparison_metrics import (
    ANSWERED,
    AT_WORST,
    CUT_OFF,
    LOST,
    OTHERS,
    SAME,
    Criterion,
)
from capray.choose.elimination_race import Standing
from capray.choose.prose import RecommendationText, format_setting_values
from capray.choose.question import (
    Candidate,
    differing_setting_names,
    format_run_command,
    name_candidates,
)
from capray.choose.ranking import Findings
from capray.choose.trials import CandidateTrials
from capray.policies.common.render_config_files import render_config_files
from capray.theme import join_names, percent

DASH = "\u2013"
FEW = 4  # settings: of so few all are shown beside the one that is best
ALWAYS = (CUT_OFF, OTHERS, ANSWERED, AT_WORST, LOST)  # columns, where none tells settings apart


class SettingRow(NamedTuple):
    """A setting. `number`: its place among all that were tried; `called`: its name where nothing
    says what it is a value of; `cells`: a value for each column of
    the answer; `ranges`: what holds its mean with 95 % certainty; `than`: for one that is left out,
    the one that is as good."""

    number: int
    name: str
    called: str
    cells: tuple[str, ...]
    ranges: tuple[str, ...]
    gives_up: str
    command: str
    runs: int
    than: str


class ConfigSnippet(NamedTuple):
    """The lines of a setting that is advised, by their files; `title`: of which."""

    title: str
    files: Mapping[str, Sequence[str]]


class Recommendation(NamedTuple):
    """`about`: the question, `said`: the answer in a sentence, `remark`: what surprises; `named`:
    what the names are values of; `heads`: the two lines above each column; `lines`: the best first;
    `shared`: what all of these have, and others that were tried have not;
    `left_out`: how many are no better; `wish` and `why`: what no setting grants; `seed`: of the run
    that is shown; `jitter`: what that would change, where the links have none; `every`: all settings
    were asked for, with their ranges."""

    about: str
    said: str
    remark: str
    named: str
    heads: tuple[tuple[str, str], ...]
    lines: tuple[SettingRow, ...]
    left_out: int
    wish: str
    why: str
    certain: bool
    seed: int
    shared: str = ""
    to_copy: tuple[ConfigSnippet, ...] = ()
    jitter: str = ""
    every: bool = False


def build_recommendation(
    trials: CandidateTrials, standing: Standing, every: bool = False
) -> Recommendation:
    """What the race has shown; `every`: also the settings that are no better."""
    found = Findings(trials, standing)
    said = RecommendationText(found)
    few = len(found.best) == 1 and len(trials.settings) <= FEW
    numbers = [*found.best, *found.others] if every or few else found.best
    settings = [trials.settings[one] for one in numbers]
    table = _Table(found, numbers)
    wish, why = said.impossible()
    return Recommendation(
        about=said.about(),
        said=said.said,
        remark=said.remark(),
        named=table.named,
        heads=tuple(count.head for count in table.counts),
        lines=tuple(map(table.line, numbers)),
        left_out=len(trials.settings) - len(numbers),
        wish=wish,
        why=why,
        certain=standing.certain or len(found.best) < 2,
        seed=found.seed,
        every=every,
        shared="" if said.stores else _shared(settings, trials.settings),
        to_copy=_to_copy([trials.settings[one] for one in said.advised]),
    )


def _shared(shown: Sequence[Candidate], tried: Sequence[Candidate]) -> str:
    """`All with synchronous_mode true.`: what no name of a line says."""
    apart = differing_setting_names(shown)
    names = [
        name
        for name in differing_setting_names(tried)
        if name not in apart and name in shown[0].moved
    ]
    return f"All with {format_setting_values(shown[0], names)}." if names and apart else ""


def _to_copy(advised: Sequence[Candidate]) -> tuple[ConfigSnippet, ...]:
    """Of a second setting the lines that the first one has not."""
    first, *others = (
        render_config_files(one.policy, dict(pair.split("=", 1) for pair in one.typed))
        for one in advised
    )
    found = [ConfigSnippet("For the first:" if others else "To copy:", first)]
    for files in others:
        own = {
            file: [line for line in lines if line not in first.get(file, ())]
            for file, lines in files.items()
        }
        found.append(
            ConfigSnippet("For the second:", {file: own[file] for file in own if own[file]})
        )
    return tuple(one for one in found if one.files)


class _Table:
    """Some settings as they are shown, with the `counts` that tell them apart."""

    def __init__(self, found: Findings, numbers: Sequence[int]) -> None:
        self.found, self.trials = found, found.trials
        settings = [self.trials.settings[one] for one in numbers]
        self.named, names = name_candidates(settings, self.trials.settings)
        self.names = dict(zip(numbers, names))
        self.counts = [one for one in found.counts if one.head[1] and found.tells(one, numbers)]
        self.counts = self.counts or [one for one in found.counts if one in ALWAYS]

    def line(self, one: int) -> SettingRow:
        """A setting as it is shown."""
        found, than = self.found, self.found.instead_of(one)
        return SettingRow(
            number=one,
            name=self.names[one],
            called=self._called(one),
            cells=tuple(_cell(count, count.value(found.row(one))) for count in self.counts),
            ranges=tuple(self._range(one, count) for count in self.counts),
            gives_up=self._gives_up(one),
            command=format_run_command(
                self.trials.asked, self.trials.settings[one], found.seed_of(one)
            ),
            runs=len(self.trials.rows[one]),
            than="" if than == one else self.names[than],
        )

    def _range(self, one: int, count: Criterion) -> str:
        found = self.trials.summary(one, count.column)
        if found.low is None or found.high is None:
            return ""
        most = 1.0 if count.show is percent else found.high
        low, high = count.show(max(0.0, found.low)), count.show(min(found.high, most))
        return low if low == high else f"{low} to {high}"

    def _gives_up(self, one: int) -> str:
        """What another one has, and this one has not."""
        row, lacks = self.found.row(one), self.found.lacks(one, self.found.left)
        said = [
            count.gives_up(count.value(row) or 0.0, row) + self._unavoidable_loss(count)
            for count in lacks
        ]
        return join_names([*dict.fromkeys(filter(None, said))]) if any(said) else ""

    def _unavoidable_loss(self, count: Criterion) -> str:
        """Say how much availability even the best setting loses, because the faults cause that."""
        if count not in (ANSWERED, AT_WORST):
            return ""
        loss = 1 - max(count.value(self.found.row(one)) or 0.0 for one in self.found.left)
        return f" (even the most available setting loses {percent(loss)})" if loss > SAME else ""

    def _called(self, one: int) -> str:
        """`QUORUM` for `QUORUM / QUORUM`; a value that says little by itself with its setting."""
        words, heads = self.names[one].split(" / "), self.named.split(" / ")
        if words[0].isupper():
            return words[0] if len({*words}) == 1 else self.names[one]
        if len(words) != len(heads) or heads in (["database"], ["cluster"]):
            return self.names[one]
        own, *others = [" ".join(pair) for pair in zip(heads, words)]
        return f"{own} with {join_names(others)}" if others else own


def _cell(count: Criterion, value: float | None) -> str:
    return DASH if value is None else count.show(value)
