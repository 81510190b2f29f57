"""Compare an output's texts in several states, and find the phrases that hide a doubt."""

import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from .states import SLOWER_NODE_S, STATES

Texts = dict[str, dict[str, str]]  # The text of each source, such as the terminal, in each state.
Phrases = dict[tuple[str, ...], str]  # Each phrase with the line in which it stands.
# The ticks of an axis, digests and progress lines change with the values, but state none of them.
NO_CLAIM = re.compile(r"^\s*\d*[05]\s*$|[0-9a-f]{32}| left, |\d M messages$|Best settings after")
# "0% reads" describes the workload, and "not linearizable" reports an anomaly, so they deny nothing.
DENIAL = re.compile(
    r"(?<!node )(?<!seed )(?<!not )(?<!=)(?<![\d.,])\b"
    r"(0(?![.,]\d|% reads)|valid|linearizable|consistent|lost no|[Nn]o (?!configuration was sig)\w+( \w+)? (was|were))\b"
)
PLACEHOLDER = re.compile(r"n/a|\u2013|(?<![\w.])0\b|no value|not measured|not appl|\bnan\b|None|,,")
BARE_NEVER = re.compile(r"\bnever\b(?![ _]*[a-z])")
METRIC = re.compile(
    r"(?i)outage|\blost\b|\blos[es]s\b|converge|fail(ed |s )?over|linearizab|overwritten"
)


class Fault(NamedTuple):
    """A phrase that is the same with and without a doubt, and the line in which it stands."""

    doubt: str
    source: str
    phrase: str
    line: str

    def __str__(self) -> str:
        return f"[{self.doubt}] {self.source}: {self.phrase[:60]!r} in {self.line[:300]!r}"


def states_for(doubts: Sequence[str]) -> list[str]:
    """Return the states in which an output must run, so that `find_faults` can check `doubts`."""
    return list(dict.fromkeys(["large", *(STATES[it].resembles for it in doubts), *doubts]))


def can_skip(state: str, texts: Texts) -> bool:
    """Return whether a state is a doubt about values that the output has turned out not to show."""
    base = STATES[state].resembles
    return bool(base) and all(
        _list_lines(text) == _list_lines(texts["large"].get(source, ""))
        for source, text in texts[base].items()
    )


def find_faults(texts: Texts) -> list[Fault]:
    """Return what is wrong with an output, given its texts in the states of `states_for`."""
    faults = list(_find_crashes(texts))
    shows_values = False
    for doubt in (it for it in texts if STATES[it].resembles):
        base = STATES[doubt].resembles
        for source, text in texts[base].items():
            if (doubt, source) == ("sparse", "exit code"):
                continue  # An upper bound may pass a limit.
            if source == "exit code" and text != "exit 0":
                continue  # A failure is no all-clear.
            large = _split(texts["large"].get(source, ""), base)
            shown = _split(text, base).keys() - large.keys()
            shows_values |= bool(shown)
            doubted = _split(texts[doubt].get(source, ""), base)
            for phrase in sorted(shown & doubted.keys()):
                faults.append(Fault(doubt, source, " ".join(phrase), doubted[phrase]))
    faults += _find_hidden_waits(texts)
    if not shows_values and "exact" in texts:
        faults += _find_own_metrics(texts["large"])
    return faults


def _find_crashes(texts: Texts) -> Iterator[Fault]:
    for state, sources in texts.items():
        if sources["exit code"] not in ("exit 0", "exit 1") or "Traceback" in sources["terminal"]:
            yield Fault(state, "terminal", sources["exit code"], sources["terminal"][-300:])


def _find_hidden_waits(texts: Texts) -> Iterator[Fault]:
    """Yield each bare "never" for replicas that were only observed for a known time."""
    for source, text in texts.get("never converged", {}).items():
        usual = _list_lines(texts["large"].get(source, ""))
        for line in dict.fromkeys(_list_lines(text)):
            if BARE_NEVER.search(line) and line not in usual and not source.endswith(".csv"):
                yield Fault("never converged", source, "never", line)


def _find_own_metrics(sources: dict[str, str]) -> Iterator[Fault]:
    """Yield the lines that name a metric, although the output shows no value of the trials' rows."""
    for line in _list_lines(sources["terminal"]):
        if match := METRIC.search(line):
            yield Fault("not from the row", "terminal", match[0], line)


def _list_lines(text: str) -> list[str]:
    return [" ".join(line.split()) for line in text.splitlines() if not NO_CLAIM.search(line)]


def _split(text: str, base: str) -> Phrases:
    """Split a text into the phrases that can show the values of the state `base`."""
    lines = _list_lines(text)
    if base == "exact":
        return _numbers_in_context(lines)
    if base == "slower node":  # The other numbers of its sentences are no values of that node.
        phrases = _numbers_in_context(lines)
        return {it: phrases[it] for it in phrases if str(SLOWER_NODE_S) in it[1]}
    # "Lost no write" and "n/a" show a value without any number.
    claim = DENIAL if base == "clean" else PLACEHOLDER
    return {(line,): line for line in lines if claim.search(line)}


def _numbers_in_context(lines: list[str]) -> Phrases:
    """Return each number with its neighbouring words. A mark changes one of the three."""
    words = [(it, line) for line in lines for it in line.split() if it not in ("s", "min", "ms")]
    plain = ["", *("" if re.search(r"\d", word) else word for word, _ in words), ""]
    return {
        (plain[at], word, plain[at + 2]): line
        for at, (word, line) in enumerate(words)
        if not plain[at + 1]
    }
