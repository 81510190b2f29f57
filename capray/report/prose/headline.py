"""The answer of a sweep in one bold sentence, and the one or two that prove it.

Decides: the words, and which stores prove them.
May not know: columns of the table, how anything is drawn.

People read three words: answered, out of date, no answer; and for the whole, one truth.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from capray.report.prose.sweep_faults import describe_partition
from capray.report.summary_by_database import ALL, BOTH, DatabaseSummary, PartitionSummary
from capray.theme import join_names, percent

NONE = 0.02  # a side of which so few were answered counts as not answered
UNITS = {"us": "microsecond", "ms": "millisecond", "s": "second", "min": "minute", "h": "hour"}
MINUTE = ("60s", "1min")


def headline(cut: PartitionSummary, sizes: Sequence[PartitionSummary] = ()) -> tuple[str, str]:
    """The answer in one bold sentence, and what proves it, a line for each database. `sizes`: the
    same cut in clusters of each size; of a single database the others stand below the sentence."""
    bold, proof = _headline(cut)
    if len(cut.stores) == 1:
        proof = "\n".join(
            f"On {other.nodes} machines: {_fared(one)}."
            for other in sizes
            for one in other.stores
            if other.nodes != cut.nodes and one.label == cut.stores[0].label
        )
    return _spelled(bold), _spelled(proof)


def describe_conditions(cut: PartitionSummary) -> str:
    """What follows "with": `2 of 5 machines cut off for a minute`."""
    if not cut.length:
        return cut.broke or f"{cut.nodes} machine{'s' * (cut.nodes > 1)} and nothing cut"
    whole = all(len(store.sides) == 1 for store in cut.stores)
    what = describe_partition(() if whole else cut.sides or (cut.nodes,), cut.nodes)
    return f"{what} for {spell_out_duration(cut.length)}" + f", and {cut.broke}" * bool(cut.broke)


def _headline(cut: PartitionSummary) -> tuple[str, str]:
    stores, how = cut.stores, describe_conditions(cut)
    if len(stores) == 1:
        return f"{stores[0].name}, with {how}: {_fared(stores[0])}.", ""
    when = f"With {how}, "
    if not cut.length:
        return _uncut(when, stores)
    did_both = [one for one in stores if one.group == BOTH]
    if did_both:
        return _some_did(when, did_both, stores)
    bold = f"{when}no database both answered everybody and told one truth."
    two = [one for one in stores if one.truth is False]
    one_truth = [one for one in stores if one.truth is not False]
    if not two:
        least, most = (percent(1 - pick(one.answered for one in stores)) for pick in (max, min))
        left = least if least == most else f"{least} to {most}"
        return bold, f"All told one truth, and left {left} of the requests without an answer."
    first = max(two, key=lambda one: one.answered)
    proof = [first]
    if one_truth:
        same = [one for one in one_truth if one.policy == first.policy] or one_truth
        proof.append(max(same, key=lambda one: one.answered))
    lines = [f"{one.name}: {_fared(one)}." for one in proof]
    loser = max(two, key=lambda one: one.lost)
    if loser.lost and loser is not first:
        lines.insert(0, f"{loser.name}: {_wrongs(loser)[0]}.")
    return bold, "\n".join(["None told one truth."] * (not one_truth) + lines)


def _some_did(
    when: str, did_both: Sequence[DatabaseSummary], stores: Sequence[DatabaseSummary]
) -> tuple[str, str]:
    """The theorem allows it only where the cut kept no client from the copies that it needs."""
    count = len(did_both)
    many = "every database" if count == len(stores) else f"{count} of {len(stores)} databases"
    whose = "its" if count == 1 else "their"
    why = f"the cut kept none of {whose} clients from the copies that they need"
    names = join_names([one.name for one in did_both])
    seen = "" if all(one.truth for one in did_both) else ", as far as was seen"
    return f"{when}{many} answered everybody and told one truth{seen}.", f"{names}: {why}."


def _uncut(when: str, stores: Sequence[DatabaseSummary]) -> tuple[str, str]:
    least = min(one.answered for one in stores)
    two = [one for one in stores if one.truth is False]
    many = "everybody" if least >= 0.995 else f"at least {percent(least)} of all requests"
    said = f"{when}every database answered {many}"
    if not two:
        told = " and told one truth" if all(one.truth for one in stores) else ""
        return f"{said}{told}.", ""
    return f"{said}.", f"Not all told one truth.\n{two[0].name}: {_wrongs(two[0])[0]}."


def _fared(store: DatabaseSummary) -> str:
    """`93% of requests from both sides got an answer, but 46% of reads were out of date`."""
    if store.truth is False:
        where = {1: "", 2: " from both sides"}.get(len(store.sides), " from all sides")
        link = "but" if store.answered >= ALL else "and"
        answered = f"{percent(store.answered)} of requests{where} got an answer"
        if store.lost:  # the loss comes first
            return f"{', '.join(_wrongs(store))}, and {answered}"
        return f"{answered}, {link} {_wrongs(store)[0]}"
    truth = "nothing was out of date" if store.truth else "nothing was seen to be out of date"
    if store.answers_all:
        return f"everybody got an answer, and {truth}"
    return f"{truth}, but {_left_out(store)} got an answer"


def _wrongs(store: DatabaseSummary) -> list[str]:
    """What was wrong with its answers, the worst first."""
    said = [f"{percent(share)} {what} were {how}" for share, what, how in store.wrongs]
    return said or ["some answers contradicted one another"]


def _left_out(store: DatabaseSummary) -> str:
    """`nobody on the side with 2 machines`, or how many it answered."""
    if store.answered <= NONE:
        return "nobody"
    sizes = [side.machines for side in store.sides]
    for side in store.sides if len(sizes) == 2 else ():
        if side.answered is not None and side.answered <= NONE:
            if sizes[0] == sizes[1]:
                return "nobody on one side"
            return f"nobody on the side with {side.machines} machine{'s' * (side.machines > 1)}"
    return f"only {percent(store.answered)} of requests"


# ---- numbers and names in a sentence -------------------------------------------------------------
def _spelled(said: str) -> str:
    return re.sub(r">(?=\d+%)", "more than ", re.sub(r"<(?=\d+%)", "less than ", said))


def spell_out_duration(length: str) -> str:
    """`20s`: 20 seconds. A length that was drawn from the field goes by its name."""
    match = re.fullmatch(r"([\d.]+)(us|ms|s|min|h)", length)
    if match is None:
        return f"times drawn from {length}"
    if length in MINUTE:
        return "a minute"
    number, unit = match.groups()
    return f"{number} {UNITS[unit]}" + ("" if number == "1" else "s")
