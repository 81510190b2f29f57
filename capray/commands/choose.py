"""`capray choose`: which settings for a cluster, and what they cost.

Decides: the options, what is printed, what a page's file is called.
May not know: how settings are compared, how the page is drawn.
"""

from __future__ import annotations

import json
import sys
import textwrap
import time
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

from typer import Argument, Option

from capray.commands import options
from capray.errors import wrong
from capray.files import replace_file

if TYPE_CHECKING:
    from rich.text import Text

    from capray.choose.answer import Answer, Line
    from capray.choose.question import Question
    from capray.choose.race import Standing
    from capray.choose.trials import Trials
    from capray.engines.engine import Where

WIDTH = 78
PAGE = "choose.html"
Asked = Annotated[
    list[str],
    Argument(
        metavar="STORE... [CLUSTER.toml]", help="Stores, and a cluster as a scenario in TOML."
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
        help="A setting that may move, NAME or NAME=VALUE,VALUE; default: those that matter most."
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
    from capray.engines.engine import Where

    if out is not None and out.exists() and not out.is_dir():
        raise wrong("out", str(out), "a folder")
    where = Where(engine=engine, address=address)
    where.validate()
    cluster = {"nodes": nodes, "link": link, "disk": disk, "rate": rate}
    own = {"fear": fear, "require": require, "move": move}
    find_out(question_of(asked, cluster, set_, own, seed), where, out, all_, json_)


def find_out(
    question: Question, where: Where, out: Path | None, every: bool, as_json: bool
) -> None:
    """Run the settings, and print what came of it."""
    from capray.choose.answer import answer_of
    from capray.choose.question import settings_of, with_usual
    from capray.choose.trials import Trials
    from capray.engines.engine import Engine

    question = with_usual(question)
    trials, told = Trials(question, settings_of(question)), _Told()
    with Engine(where, "choose") as opened:
        standing = trials.race(opened, told.bar, lambda now: told.look(trials, now))
    answer, whole = (answer_of(trials, standing, also) for also in (False, True))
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
) -> Question:
    """The question of a command line: options stand above what the cluster's file says. Raises
    InputError."""
    from capray.choose.fears import parse_fear
    from capray.choose.question import Question, parse_moves
    from capray.choose.wishes import parse_wish
    from capray.commands.named_trial import parse_settings
    from capray.scenario.written import read_toml

    files = [one for one in asked if one.endswith(".toml")]
    if len(files) > 1:
        raise wrong("cluster", ", ".join(files), "one file")
    raw = read_toml(files[0]) if files else {}
    said = _said_in(raw.pop("choose", {}), own)
    stores = tuple(one for one in asked if one not in files)
    if not stores and "policy" not in raw:
        raise wrong(
            "store", "nothing", "a policy's name (see `capray policies`), or policy in the file"
        )
    given = {name: value for name, value in cluster.items() if value is not None}
    typed = [*files, *(word for name, one in given.items() for word in (f"--{name}", f"{one}"))]
    if "rate" in given:
        raw["workload"] = {**raw.get("workload", {}), "rate": given.pop("rate")}
    pairs = parse_settings(list(settings))
    typed += [word for name, value in pairs.items() for word in ("--set", f"{name}={value}")]
    return Question(
        stores=stores or (raw["policy"],),
        raw={**raw, **given, "settings": {**raw.get("settings", {}), **pairs}},
        fears=tuple(map(parse_fear, said["fear"])),
        wishes=tuple(map(parse_wish, said["require"])),
        moves=parse_moves(said["move"]),
        typed=tuple(typed),
        seed=seed,
    )


def _said_in(table: object, own: dict[str, list[str]]) -> dict[str, list[str]]:
    """What a file's [choose] says, where no option says it."""
    known = ", ".join(own)
    if not isinstance(table, dict) or not table.keys() <= own.keys():
        raise wrong("choose", table, f"a table of {known}")
    for name, values in table.items():
        if not isinstance(values, list) or not all(isinstance(one, str) for one in values):
            raise wrong(
                f"choose.{name}", values, f'a list of texts, as --{name} takes them: ["..."]'
            )
    return {name: given or table.get(name, []) for name, given in own.items()}


# ---- while it runs -------------------------------------------------------------------------------
class _Told:
    """What is told on standard error: trials done, and who leads after each look."""

    def __init__(self) -> None:
        from capray.commands.sweep import Progress

        self.bar, self.began = Progress(), time.monotonic()

    def look(self, trials: Trials, standing: Standing) -> None:
        """All settings have had as many runs."""
        from capray.choose.question import names_of

        self.bar.close()
        _, names = names_of([trials.settings[one] for one in standing.left], trials.settings)
        runs = f"{standing.runs} run{'s' * (standing.runs > 1)} of each"
        first = f"{', '.join(names[:3])}{' ...' if len(names) > 3 else ''}"
        spent = time.monotonic() - self.began
        print(f"after {spent:.0f} s, {runs}: {first}", file=sys.stderr, flush=True)


# ---- the answer ----------------------------------------------------------------------------------
def print_answer(answer: Answer, page: Path | None = None) -> None:
    """Print the answer, a line with what it gives up for each setting, and what none can do."""
    from rich.console import Console
    from rich.text import Text

    from capray.choose.answer import DASH
    from capray.commands.summary import encodes
    from capray.look import TERMINAL

    console = Console(file=sys.stdout, highlight=False, soft_wrap=True, markup=False)
    bold, faint = TERMINAL["answer"], TERMINAL["faint"]
    lines = [Text(line, bold) for line in _wrapped(f"{answer.about}: {answer.said}", WIDTH)]
    lines += map(Text, _wrapped(answer.remark, WIDTH))
    lines += [Text(), *_table(answer)]
    if answer.wish:
        lines += [Text(), Text(answer.wish, bold), *map(Text, _wrapped(answer.why, WIDTH))]
    lines += [Text(), *(Text(line, faint) for line in _wrapped(_foot(answer, page), WIDTH))]
    for line in lines:
        if not encodes(console.encoding, DASH):
            line.plain = line.plain.replace(DASH, "-")
        console.print(line)


def _wrapped(text: str, width: int) -> list[str]:
    """Lines that never end between a number and its unit."""
    from capray.look import bound

    return [line.replace("\u00a0", " ") for line in textwrap.wrap(bound(text), width)]


def _table(answer: Answer) -> list[Text]:
    """The settings with their columns, what each gives up, and the run that shows it."""
    from rich.text import Text

    from capray.look import TERMINAL

    faint, every = TERMINAL["faint"], any(line.than for line in answer.lines)
    cells = [
        [*head, *(line.cells[at] for line in answer.lines)] for at, head in enumerate(answer.heads)
    ]
    if every:
        cells = [
            [*own, *(line.ranges[at] for line in answer.lines)] for at, own in enumerate(cells)
        ]
    widths = [max(map(len, column)) + 3 - every for column in cells]
    longest = max(answer.named.split(" / "), key=len)
    wide = max(len(longest) + 2, *(len(line.name) for line in answer.lines))
    named = textwrap.wrap(answer.named, wide)

    def row(name: str, cells: Sequence[str], style: str = "") -> Text:
        said = "".join(f"{cell:>{width}}" for cell, width in zip(cells, widths))
        return Text(f"{name:{wide}}{said}".rstrip(), style)

    out = [row(text, (), faint) for text in named[:-2]]
    for at, text in enumerate(["", *named][-2:]):
        out.append(row(text, [head[at] for head in answer.heads], faint))
    for line in answer.lines:
        out.append(row(line.name, line.cells))
        out += [row("  95% sure", line.ranges, faint)] if every else []
        out += [Text(f"  {said}", faint) for said in _wrapped(_gives_up(line), WIDTH - 2)]
        out.append(Text(f"  {line.command}", faint))
    return out


def _gives_up(line: Line) -> str:
    if line.than:
        return f"no better than {line.than}"
    return f"gives up {line.gives_up}" if line.gives_up else "gives up nothing that another one has"


def _foot(answer: Answer, page: Path | None) -> str:
    runs = max(line.runs for line in answer.lines)
    typical = f", the most typical of {runs} runs" if runs > 1 else ""
    said = f"These are the numbers of seed {answer.seed}{typical}."
    if not answer.certain:
        said += " More runs might change the order."
    if answer.left_out:
        are = "is" if answer.left_out == 1 else "are"
        said += f" {answer.left_out} more {are} no better: --all."
    return f"{said} {'A page: --out DIR' if page is None else f'Page: {page}'}"


def _print_json(answer: Answer, trials: Trials) -> None:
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
    print(json.dumps(whole | more))


def _write_page(answer: Answer, whole: Answer, trials: Trials, out: Path) -> Path:
    from capray.choose.page import choice_page

    out.mkdir(parents=True, exist_ok=True)
    page = out / PAGE
    replace_file(page, choice_page(answer, whole, trials))
    return page
