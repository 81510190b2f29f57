"""`capray choose`: which settings for a cluster, and what they cost.

Decides: the options, what is printed, what a page's file is called.
May not know: how settings are compared, how the page is drawn.
"""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

from typer import Argument, Option

from capray.atomic_write import replace_file
from capray.commands.support import options
from capray.commands.terminal.wrap_and_progress import columns, wrap_line
from capray.errors import invalid_value

if TYPE_CHECKING:
    from rich.text import Text

    from capray.choose.elimination_race import Standing
    from capray.choose.question import TuningQuestion
    from capray.choose.recommended_settings import Recommendation, SettingRow
    from capray.choose.trials import CandidateTrials
    from capray.engines.engine import Engine, EngineConfig

WIDTH = 78
PAGE = "choose.html"
Asked = Annotated[
    list[str],
    Argument(
        metavar="POLICY... [CLUSTER.toml...]",
        help="Policies, and a cluster as a scenario in TOML; of several clusters the best is named.",
    ),
]
Fears = Annotated[
    list[str],
    Option(
        "--fear",
        help="What may happen, for how long, how often: crash, pause=3s, region-cut=10min/year; "
        "repeat for more.",
    ),
]
Require = Annotated[
    list[str],
    Option(help="What must hold: lost_writes=0, 'availability>=0.99'; repeat for more."),
]
Move = Annotated[
    list[str],
    Option(
        help="A setting that may move, NAME or NAME=VALUE,VALUE, also nodes=3,5; default: "
        "those that matter most."
    ),
]
Seed = Annotated[int, Option(help="Of the first run of each setting.")]
All = Annotated[bool, Option("--all", help="All settings, and the range that holds each number.")]
Out = Annotated[Path | None, Option(help="Write the answer as a page into this folder.")]


def choose(
    asked: Asked,
    nodes: options.Nodes = None,
    link: options.Link = None,
    disk: options.Disk = None,
    rate: options.Rate = None,
    set_: options.Set = [],  # noqa: B006 (typer reads it and passes a new one)
    fear: Fears = [],  # noqa: B006
    require: Require = [],  # noqa: B006
    move: Move = [],  # noqa: B006
    seed: Seed = 0,
    engine: options.Engine = "local",
    address: options.Address = None,
    out: Out = None,
    all_: All = False,
    json_: options.Json = False,
) -> None:
    """Find out which settings suit a cluster, and what each gives up."""
    from capray.engines.engine import EngineConfig

    if out is not None and out.exists() and not out.is_dir():
        raise invalid_value("out", str(out), "a folder")
    where = EngineConfig(engine=engine, address=address)
    where.validate()
    cluster = {"nodes": nodes, "link": link, "disk": disk, "rate": rate}
    own = {"fear": fear, "require": require, "move": move}
    run_and_print_choice(question_of(asked, cluster, set_, own, seed), where, out, all_, json_)


def run_and_print_choice(
    question: TuningQuestion, where: EngineConfig, out: Path | None, every: bool, as_json: bool
) -> None:
    """Run the settings, and print what came of it."""
    from capray.choose.jitter import describe_jitter_effect, jitter_us, with_jitter
    from capray.choose.question import fill_question_defaults
    from capray.choose.ranking import Findings
    from capray.choose.recommended_settings import build_recommendation
    from capray.engines.engine import Engine

    question, jitter = fill_question_defaults(question), ""
    with Engine(where, "choose") as opened:
        trials, standing = _raced(question, opened)
        if mean_us := jitter_us(trials.settings):
            rough = _raced(with_jitter(question, mean_us), opened, "with jitter, ")
            jitter = describe_jitter_effect(Findings(trials, standing), Findings(*rough), mean_us)
    answer, whole = (
        build_recommendation(trials, standing, also)._replace(jitter=jitter)
        for also in (False, True)
    )
    page = None if out is None else _write_page(answer, whole, trials, out)
    if as_json:
        _print_json(whole, trials)
    else:
        print_answer(whole if every else answer, page)


# ---- the question --------------------------------------------------------------------------------
def question_of(
    asked: Sequence[str],
    cluster: dict[str, Any],
    settings: Sequence[str],
    own: dict[str, list[str]],
    seed: int,
) -> TuningQuestion:
    """The question of a command line: options stand above what the cluster's file says. Raises
    InputError."""
    files = list(dict.fromkeys(one for one in asked if one.endswith(".toml")))
    stores = [one for one in asked if one not in files]
    first, *beside = (
        _question(stores, file, cluster, settings, own, seed) for file in files or [""]
    )
    for other in beside:
        for name in ("fears", "wishes", "moves"):
            if getattr(other, name) != getattr(first, name):
                raise invalid_value("choose", other.file, f"the same {name} as in {first.file}")
    if len({Path(file).stem for file in files}) == len(files):
        first, *beside = (one._replace(file=Path(one.file).stem) for one in (first, *beside))
    return first._replace(beside=tuple(beside))


def _question(
    stores: Sequence[str],
    file: str,
    cluster: dict[str, Any],
    settings: Sequence[str],
    own: dict[str, list[str]],
    seed: int,
) -> TuningQuestion:
    """The question of one cluster, with its file or without."""
    from capray.choose.constraints import parse_constraint
    from capray.choose.named_fault_templates import parse_fault_profile
    from capray.choose.question import TuningQuestion, parse_settings_to_vary
    from capray.commands.support.trial_options import parse_settings
    from capray.scenario.toml_format import read_toml
    from capray.scenario.transaction_clients import apply_setting_overrides

    raw = read_toml(file) if file else {}
    said = _said_in(raw.pop("choose", {}), own)
    if not stores and "policy" not in raw:
        raise invalid_value(
            "policy", "nothing", "a policy's name (see `capray policies`), or policy in the file"
        )
    given = {name: value for name, value in cluster.items() if value is not None}
    typed = [
        *filter(None, [file]),
        *(word for name, one in given.items() for word in (f"--{name}", f"{one}")),
    ]
    if "rate" in given:
        raw["workload"] = {**raw.get("workload", {}), "rate": given.pop("rate")}
    pairs = parse_settings(list(settings))
    typed += [word for name, value in pairs.items() for word in ("--set", f"{name}={value}")]
    return TuningQuestion(
        stores=tuple(stores) or (raw["policy"],),
        raw=apply_setting_overrides({**raw, **given}, pairs),
        fears=tuple(map(parse_fault_profile, said["fear"])),
        wishes=tuple(map(parse_constraint, said["require"])),
        moves=parse_settings_to_vary(said["move"]),
        typed=tuple(typed),
        seed=seed,
        file=file,
    )


def _said_in(table: object, own: dict[str, list[str]]) -> dict[str, list[str]]:
    """What a file's [choose] says, where no option says it."""
    known = ", ".join(own)
    if not isinstance(table, dict) or not table.keys() <= own.keys():
        raise invalid_value("choose", table, f"a table of {known}")
    for name, values in table.items():
        if not isinstance(values, list) or not all(isinstance(one, str) for one in values):
            raise invalid_value(
                f"choose.{name}", values, f'a list of texts, as --{name} takes them: ["..."]'
            )
    return {name: given or table.get(name, []) for name, given in own.items()}


# ---- while it runs -------------------------------------------------------------------------------
def _raced(
    question: TuningQuestion, engine: Engine, what: str = ""
) -> tuple[CandidateTrials, Standing]:
    """Run the settings of a question."""
    from capray.choose.question import enumerate_candidates
    from capray.choose.trials import CandidateTrials

    trials, told = CandidateTrials(question, enumerate_candidates(question)), _Told(what)
    return trials, trials.race(engine, told.bar, lambda now: told.look(trials, now))


class _Told:
    """What is told on standard error: trials done, and who leads after each look."""

    def __init__(self, what: str) -> None:
        from capray.commands.sweep_progress_and_report import Progress

        self.bar, self.began, self.what = Progress(), time.monotonic(), what

    def look(self, trials: CandidateTrials, standing: Standing) -> None:
        """All settings have had as many runs."""
        from capray.choose.question import name_candidates

        self.bar.close()
        _, names = name_candidates([trials.settings[one] for one in standing.left], trials.settings)
        runs = f"{standing.runs} run{'s' * (standing.runs > 1)} of each"
        first = f"{', '.join(names[:3])}{' ...' if len(names) > 3 else ''}"
        spent = time.monotonic() - self.began
        print(f"{self.what}after {spent:.0f} s, {runs}: {first}", file=sys.stderr, flush=True)


# ---- the answer ----------------------------------------------------------------------------------
def print_answer(answer: Recommendation, page: Path | None = None) -> None:
    """Print the answer, a line with what it gives up for each setting, and what none can do."""
    from rich.console import Console
    from rich.text import Text

    from capray.choose.recommended_settings import DASH
    from capray.theme import TERMINAL, can_encode

    console = Console(file=sys.stdout, highlight=False, soft_wrap=True, markup=False)
    bold, faint = TERMINAL["answer"], TERMINAL["faint"]
    lines = [*_text(f"{answer.about}."), *_text(answer.said, bold), *_text(answer.remark)]
    for title, files in answer.to_copy:
        lines += [Text(), Text(title, faint)]
        for file, own in files.items():
            lines += [Text(f"  # {file}", faint), *(Text(f"  {line}") for line in own)]
    lines += [Text(), *_table(answer), *_text(answer.shared)]
    if answer.wish:
        lines += [Text(), *_text(answer.wish, bold), *_text(answer.why)]
    if answer.jitter:
        lines += [Text(), *_text(answer.jitter)]
    lines += [Text(), *_text(_foot(answer, page), faint)]
    for line in lines:
        if not can_encode(console.encoding, DASH):
            line.plain = line.plain.replace(DASH, "-")
        console.print(line)


def _text(said: str, style: str = "") -> list[Text]:
    """A paragraph as lines, also in a file; none of nothing."""
    from rich.text import Text

    return [Text(line, style) for line in wrap_line(said, min(WIDTH, columns())) if line]


def _table(answer: Recommendation) -> list[Text]:
    """The settings with their columns, what each gives up, and the run that shows it."""
    from rich.text import Text

    from capray.theme import TERMINAL

    faint, every = TERMINAL["faint"], answer.every
    cells = [
        [*head, *(line.cells[at] for line in answer.lines)] for at, head in enumerate(answer.heads)
    ]
    if every:
        cells = [
            [*own, *(line.ranges[at] for line in answer.lines)] for at, own in enumerate(cells)
        ]
    widths = [max(map(len, column)) + 3 - (every or columns() < WIDTH) for column in cells]
    longest = max(answer.named.split(" / "), key=len)
    wide = max(len(longest) + 2, *(len(line.name) for line in answer.lines))
    named = wrap_line(answer.named, wide)

    def row(name: str, cells: Sequence[str], style: str = "") -> Text:
        said = "".join(f"{cell:>{width}}" for cell, width in zip(cells, widths))
        return Text(f"{name:{wide}}{said}".rstrip(), style)

    out = [row(text, (), faint) for text in named[:-2]]
    for at, text in enumerate(["", *named][-2:]):
        out.append(row(text, [head[at] for head in answer.heads], faint))
    for line in answer.lines:
        out.append(row(line.name, line.cells))
        out += [row("  95% sure", line.ranges, faint)] if every else []
        out += _text(f"  {_gives_up(line)}", faint) if line.than or line.gives_up else []
        out.append(Text(f"  {line.command}", faint))
    return out


def _gives_up(line: SettingRow) -> str:
    said = [f"no better than {line.than}"] if line.than else []
    return "; ".join([*said, f"gives up {line.gives_up}"] if line.gives_up else said)


def _foot(answer: Recommendation, page: Path | None) -> str:
    runs = max(line.runs for line in answer.lines)
    typical = f", the most typical of {runs} runs" if runs > 1 else ""
    said = f"These are the numbers of seed {answer.seed}{typical}."
    if not answer.certain:
        said += " More runs might change the order."
    if answer.left_out:
        are = "is" if answer.left_out == 1 else "are"
        said += f" {answer.left_out} more {are} not clearly better: --all shows every one."
    return f"{said} {'Add --out DIR for a page.' if page is None else f'Open it: {page}'}"


def _print_json(answer: Recommendation, trials: CandidateTrials) -> None:
    """A line for each setting, best first, then the answer in words."""
    for line in answer.lines:
        setting = trials.settings[line.number]
        found = {count.column: trials.summary(line.number, count.column) for count in trials.counts}
        said = {
            "setting": line.name,
            "policy": setting.policy,
            "settings": dict(pair.split("=", 1) for pair in setting.typed),
            "best": not line.than,
            "no_better_than": line.than or None,
            "gives_up": line.gives_up,
            "run": line.command,
            "runs": line.runs,
        }
        print(json.dumps({**said, **{name: one._asdict() for name, one in found.items()}}))
    whole = {"said": f"{answer.about}: {answer.said}", "remark": answer.remark}
    more = {"wish": answer.wish, "why": answer.why, "certain": answer.certain}
    lines = {"configuration": [one.files for one in answer.to_copy], "jitter": answer.jitter}
    print(json.dumps(whole | more | lines))


def _write_page(
    answer: Recommendation, whole: Recommendation, trials: CandidateTrials, out: Path
) -> Path:
    from capray.choose.page import choice_page

    out.mkdir(parents=True, exist_ok=True)
    page = out / PAGE
    replace_file(page, choice_page(answer, whole, trials))
    return page
