"""State a study's conclusion: its losses, its outages, or its agreement with real servers."""

from collections.abc import Callable, Mapping, Sequence
from html import escape

from capray.addons.validation.real_comparison import select_judged
from capray.common.theme import format_count, join_names
from capray.measures.reading_types import Kind, Reading
from capray.measures.readings import combine
from capray.measures.wording import word
from capray.summaries.study_ranges import format_rounded
from capray.sweep.study_framework.measured_vs_published import IN_ANSWER, Answer


def worst_of(answers: Sequence[Answer]) -> Reading:
    """Return the largest reading of all trials of the answers, which must have readings."""
    return combine([reading for answer in answers for reading in answer.readings], max)


def describe_worst(worst: Reading, show: Callable[[float], str] = format_rounded) -> str:
    """Return "up to" and the largest value, or a lower bound if some trial may have had more."""
    if worst.exact is not None:
        return f"{'up to ' if worst.exact else ''}<b>{show(worst.exact)}</b>"
    if worst.omitted:
        worst = worst._replace(kind=Kind.AT_LEAST)
    return f"<b>{word(worst, show, IN_ANSWER)}</b>"


def name_losing_settings(database: str, losses: Mapping[str, Reading]) -> str:
    """Say that only some settings lost writes, given the largest loss with each setting.

    Return "" unless some settings lost writes and all the others rule out a loss.
    """
    losing = [f"<b>{escape(name)}</b>" for name, worst in losses.items() if worst.low > 0]
    safe = [name for name, worst in losses.items() if worst.exact == 0]
    if not (losing and safe) or len(losing) + len(safe) < len(losses):
        return ""
    return f"In these trials, {database} lost writes only with {join_names(losing, 'or')}."


def conclude_agreement(answers: Sequence[Answer]) -> str:
    """Say whether the simulation agrees with real servers, or return "" if nothing was compared."""
    verdicts = {answer.within for answer in select_judged(answers)}
    if False in verdicts:
        return "The simulation differs from real servers in some values."
    if None in verdicts:
        return "This run cannot tell whether every value agrees with real servers."
    return "The simulation agrees with real servers in every compared value." if verdicts else ""


def describe_costs(database: str, answers: Sequence[Answer], outage: str, outage_name: str) -> str:
    """Describe the answers of the metrics `lost` and `outage`, as far as there are any."""
    losses, outages = ([it for it in answers if it.measure == name] for name in ("lost", outage))
    sentences = [
        describe_losses(database, losses) if losses else "",
        describe_outages(outage_name, outages) if outages else "",
    ]
    return " ".join(filter(None, sentences))


def describe_losses(database: str, losses: Sequence[Answer]) -> str:
    """Say how many configurations lost acknowledged writes, and which one lost the most."""
    maxima = [worst_of([answer]) for answer in losses]
    losing = [answer for answer, worst in zip(losses, maxima) if worst.low > 0]
    doubtful = [worst for worst in maxima if worst.low <= 0 and worst.exact is None]
    every = format_count(len(losses), "configuration")
    sentences = []
    if losing:
        most = max(losing, key=lambda answer: answer["most"])
        sentences.append(
            f"{database} lost acknowledged writes in <b>{len(losing)} of {every}</b>. A trial "
            f"lost {describe_worst(worst_of([most]))} with {_quote(most)}."
        )
    elif safe := len(losses) - len(doubtful):
        sentences.append(f"{database} lost no acknowledged write in <b>{safe} of {every}</b>.")
    if doubtful:
        reason = next((doubt.value for worst in doubtful for doubt in worst.doubts), "")
        sentences.append(
            f"In {len(doubtful)} of {every}, the trials found no loss but cannot rule one out"
            + (f", because {reason}." if reason else ".")
        )
    return " ".join(sentences)


def describe_outages(subject: str, outages: Sequence[Answer]) -> str:
    """Give the shortest and the longest outage of all trials. The answers are in seconds."""
    timed = [(it, answer) for answer in outages for it in answer.readings if it.rank is not None]
    if not timed:
        return f"{subject} is unknown."
    timed.sort(key=lambda pair: pair[0].rank or 0)
    shortest, longest = (_describe_outage(*pair) for pair in (timed[0], timed[-1]))
    text = f"was {longest}" if shortest == longest else f"ranged from {shortest} to {longest}"
    missing = sum(len(answer.readings) for answer in outages) - len(timed)
    note = f" It was not measured in {format_count(missing, 'trial')}." if missing else ""
    return f"{subject} {text}.{note}"


def _describe_outage(outage: Reading, answer: Answer) -> str:
    wording = IN_ANSWER._replace(never_after_wait="at least {waited}")
    text = word(outage, lambda seconds: f"{format_rounded(seconds)} s", wording)
    ending = ", where it had not ended" if outage.never_ended else ""
    return f"<b>{text}</b> with {_quote(answer)}{ending}"


def _quote(answer: Answer) -> str:
    return f'"{escape(answer.place, quote=False)}"'
