"""What `capray run` prints of a trial: the answer, a table with its numbers, how to see more.

Decides: which rows and columns stand there, and that all fits into LINES lines of WIDTH columns.
May not know: how anything is counted (capray.report.request_tallies), what a sentence says.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from rich.text import Text

from capray.commands.terminal.wrap_and_progress import wrap_line
from capray.record.record import Record
from capray.report.prose.outage import describe_outage
from capray.report.prose.trial import TrialSummary, describe_trial
from capray.report.request_tallies import OutcomeRow
from capray.theme import TERMINAL, allocate_dots, format_duration, percent, terminal_symbol

LINES, WIDTH = 12, 80
DOTS = (10, 5, 0)  # for writes, and for reads: the first for which there is room
SLOWER = 2  # times as long as before is worth a word
MUCH_SLOWER = 10  # the same of the slowest requests
LONG_US = 1_000_000  # without service
SEEN = 0.01  # a smaller share of old answers, before anything broke, is not told
AT_ONCE_US = 50  # a shorter wait is none
NO_PAGE = "Add --out DIR for a page, --all for every number."
KINDS = ("write", "read")
WITHOUT = str.maketrans({"–": "-"})  # in a terminal that has only ASCII


def format_trial_table(
    trial: TrialSummary,
    name: str,
    record: Record,
    measurement: Mapping[str, Any],
    notes: Sequence[str] = (),
    width: int = WIDTH,
    ascii: bool = False,
    page: str = NO_PAGE,
) -> list[Text]:
    """The lines. `name`: the database's; `notes`: what must be known of the trial's faults; `page`:
    where more of it is. A narrow terminal has the same rows, in more lines."""
    words = f"{name}. {describe_trial(trial)}"
    rows = _rows(trial)
    ends = notes or list(filter(None, [_remark(trial, rows, record, measurement)]))
    said = sum(len(wrap_line(one, WIDTH)) for one in (words, *ends))
    rows = _fitting(trial, rows, LINES - said - 4)  # an empty line, head, legend, the page
    lines = [*(Text(line, TERMINAL["answer"]) for line in wrap_line(words, width)), Text()]
    if rows:
        for count in DOTS:
            table = _table(rows, trial.rows.sides, ascii, count)
            if len(table[0]) <= width:
                break
        lines += [*table, Text(_legend(rows, ascii) if count else "", TERMINAL["faint"])]
    lines += [Text(line) for one in ends for line in wrap_line(one, width)]
    lines.append(Text(page, TERMINAL["faint"]))
    return [_in_ascii(line) for line in lines] if ascii else lines


def _in_ascii(line: Text) -> Text:
    plain = Text(line.plain.translate(WITHOUT), line.style)
    plain.spans = line.spans  # every sign has one in its place
    return plain


# ---- rows ----------------------------------------------------------------------------------------
def _rows(trial: TrialSummary) -> list[OutcomeRow]:
    """The rows of the table. *Before* stands there only where it was not well, or where waits are
    shown and grew."""
    before, *others = [trial.rows.before, trial.rows.main, *trial.rows.sides, trial.rows.after]
    there = [row for row in others if row.asked]
    if not before.asked:
        return there
    wrong = any(row.wrong for row in [before, *there])
    few = (before.old or 0) < SEEN and not before.lost and not before.unread
    well = before.share == 1 and few
    return there if well and (wrong or not _slower(there, before)) else [before, *there]


def _slower(rows: Sequence[OutcomeRow], before: OutcomeRow) -> bool:
    return any(
        (row.waits_us[0] or 0) > SLOWER * (before.waits_us[0] or 0)
        or (row.waits_us[1] or 0) > MUCH_SLOWER * (before.waits_us[1] or 0)
        for row in rows
    )


def _fitting(trial: TrialSummary, rows: list[OutcomeRow], room: int) -> list[OutcomeRow]:
    """The rows for which there is room: the sides go first, then what was before."""
    if len(rows) > room:
        rows = [row for row in rows if row not in trial.rows.sides]
    return rows if len(rows) <= room else rows[1:]


# ---- the table -----------------------------------------------------------------------------------
def _table(
    rows: Sequence[OutcomeRow], sides: Sequence[OutcomeRow], ascii: bool, count: int
) -> list[Text]:
    """Answered; writes and reads as `count` dots; then what was wrong, or how long an answer
    took."""
    labels = [f"  {row.label}" if row in sides else row.label for row in rows]
    wide = max(map(len, labels))
    head = Text(f"{'':{wide}}  answered", TERMINAL["faint"])
    out = [Text(f"{label:{wide}}{percent(row.share):>10}") for label, row in zip(labels, rows)]
    for kind in KINDS:
        if count and any(row.by_kind[kind][0] for row in rows):
            head.append(f"  {kind + 's':{count}}")
            for line, row in zip(out, rows):
                line.append("  ").append_text(_dots(row, kind, ascii, count))
                line.pad_right(len(head) - len(line))
    for title, cells in _columns(rows).items():
        wide = max(map(len, (title, *cells))) + 2
        head.append(f"{title:>{wide}}")
        for line, cell in zip(out, cells):
            wrong = title in WRONG and cell not in ("0", "0%", "–")
            line.append(f"{cell:>{wide}}", TERMINAL["stale"] if wrong else None)
    return [head, *out]


WRONG = {
    "out of date": lambda row: percent(row.old),
    "lost": lambda row: f"{row.lost:,}",
    "updates lost": lambda row: f"{row.unread:,}",
}


def _columns(rows: Sequence[OutcomeRow]) -> dict[str, list[str]]:
    """The last columns, with a cell for each row."""
    there = {
        "out of date": any(row.stale for row in rows),
        "lost": any(row.lost for row in rows),
        "updates lost": any(row.unread for row in rows),
    }
    if any(there.values()):
        return {title: [WRONG[title](row) for row in rows] for title, some in there.items() if some}
    return {
        title: [_wait(row.waits_us[number]) for row in rows]
        for number, title in enumerate(("typical wait", "slowest 1%"))
    }


def _wait(us: int | None) -> str:
    if us is None:
        return "–"
    return format_duration(us) if us >= AT_ONCE_US else "at once"


def _dots(row: OutcomeRow, kind: str, ascii: bool, count: int) -> Text:
    asked, answered, wrong = row.by_kind[kind]
    if not asked:
        return Text()
    counts = allocate_dots(count, answered / asked, wrong / asked)
    text = Text(terminal_symbol("answered", ascii) * counts.answered)
    text.append(terminal_symbol("stale", ascii) * counts.stale, TERMINAL["stale"])
    return text.append(terminal_symbol("missing", ascii) * counts.missing)


def _legend(rows: Sequence[OutcomeRow], ascii: bool) -> str:
    """What the marks mean that stand in the table; nothing where all are alike."""
    old = any(row.stale for row in rows)
    lost = any(row.lost or row.unread for row in rows)
    unanswered = any(row.share != 1 for row in rows)
    if not (old or lost or unanswered):
        return ""
    wrong = " or ".join(["out of date"] * old + ["lost"] * lost)
    said = [f"{terminal_symbol('answered', ascii)} answered"]
    said += [f"{terminal_symbol('stale', ascii)} {wrong}"] if wrong else []
    said += [f"{terminal_symbol('missing', ascii)} no answer"] if unanswered else []
    return "  " + "  ".join(said)


# ---- one remark ----------------------------------------------------------------------------------
def _of_logs(record: Record, measurement: Mapping[str, Any]) -> str:
    """How long no write to a log lasted, and how late readers were; "" where neither was long."""
    gap_us, late_us = (measurement.get(name) or 0 for name in ("lasting_gap_us", "reader_lag_us"))
    to = " to one partition" if len({operation.key for operation in record.history}) > 1 else ""
    said = [f"for {format_duration(gap_us)} no write{to} lasted"] * (gap_us >= LONG_US)
    said += [f"a reader was up to {format_duration(late_us)} late"] * (late_us >= LONG_US)
    return f"{', and '.join(said)}.".capitalize() if said else ""


def _remark(
    trial: TrialSummary, rows: Sequence[OutcomeRow], record: Record, measurement: Mapping[str, Any]
) -> str:
    """The first that fits: how long nothing was written to a log that lasted, how long nobody was
    served, how updates were lost, where a request took much longer, when all copies were alike
    again."""
    if said := _of_logs(record, measurement):
        return said
    # without an answer for long, since nobody asked: that is no outage
    long = [one for one in trial.requests if (one.wait_us or 0) >= LONG_US or one.mark == "missing"]
    waited = {one.kind for one in long}
    gaps = {kind: measurement.get(f"gap_{kind}_us") or 0 for kind in KINDS if kind in waited}
    kind = next((kind for kind, gap in gaps.items() if gap >= LONG_US), "")
    if kind:
        return describe_outage(record, kind, gaps[kind])
    unread = sum(request.unread for request in trial.requests)
    if unread:
        return f"Of all updates {unread:,} were written over by clients that had not read them."
    wrong = any(row.wrong for row in rows)
    before = trial.rows.before.waits_us[0]
    slowest = max(rows, key=lambda row: row.waits_us[0] or 0, default=None)
    if slowest and before and not wrong and (slowest.waits_us[0] or 0) > SLOWER * before:
        where = f"At {slowest.label}" if slowest in trial.rows.sides else slowest.label.capitalize()
        return f"{where} a request took {format_duration(slowest.waits_us[0] or 0)} instead of {format_duration(before)}."
    alike_us = measurement.get("convergence_us")
    if wrong and alike_us is not None:
        several, cut = len(record.faults) > 1, trial.fault and trial.fault.groups
        ended = "that" if several else "the cut" if cut else "it"
        after = format_duration(alike_us) if alike_us >= AT_ONCE_US else "right"
        return f"All copies were alike {after} after {ended}."
    if wrong and measurement.get("convergence_censored"):
        return "At the end the copies still differed."
    return ""
