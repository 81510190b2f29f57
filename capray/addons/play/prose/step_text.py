"""Describe a step of a story in one plain sentence.

The player and the static pages show this sentence for steps that have no comment from the story's
author. The sentence describes the request or the fault, but not its result.
"""

import re

from capray.common.theme import join_names
from capray.errors import show_us
from capray.scenario.partition_shapes import REST, SHAPES
from capray.scenario.stories.steps import ANY, TRANSACTIONS, Step, fault_step, show_value
from capray.scenario.stories.story import NOTHING

DOES = {  # The steps that start a fault have their sentences in `FaultKind.story_step`.
    "heal": "The network works again.",
    "restart": "{on} starts again.",
    "resume": "{on} goes on where it stood still.",
    "plug": "{on} has its network again.",
    "expect": "What must be so now: {expect}.",
}
NETWORK_BREAKS = "The network breaks"
CUTS = {  # Keyed by the name of the partition topology.
    "majority": "A minority cannot reach the others",
    "leader-minority": "The leader is on the smaller side",
    "halves": "One half cannot reach the other",
    "isolate": "One machine reaches nobody",
    "isolate-leader": "The leader reaches nobody",
    "unplug": "The leader is unplugged",
    "one-way": "A minority hears the others, and is not heard",
    "bridge": "Only one machine reaches both halves",
    "bridge-leader-middle": "Only the leader reaches both halves",
    "flapping": "A minority is cut off by turns",
}
CREATES = "{who} creates {key} = {value}"  # A write that requires the key to be absent.
ASKS = {
    "write": "{who} writes {key} = {value}",
    "read": "{who} reads {key}",
    "delete": "{who} deletes {key}",
    "remove": "{who} takes {value} out of {key}",
    "lock": "{who} wants the lock {key}",
    "unlock": "{who} lets the lock {key} go",
    "increment": "{who} adds {value} to {key}",
    "send": "{who} sends {key} {value}",
    "poll": "{who} polls {key}",
    "pay": "{who} pays {value} from {rows[0]} to {rows[1]}",
    "leave": "{who} leaves, if {rows[1]} stays",
    "check": "{who} checks {key}",
}


def describe_step(step: Step) -> str:
    """Return a sentence that describes a story's step, such as "Ann reads seat at A." """
    if step.do == "partition":
        return f"{NETWORK_BREAKS}: {describe_partition(step.on)}"
    place = {"leader": "the leader"}.get(step.on, step.on)
    _, syntax = fault_step(step.do) or ("", None)
    if syntax or step.do in DOES:
        sentence = (syntax.sentence if syntax else DOES[step.do]).format(
            on=place,
            by=show_us(abs(step.by)) if syntax and syntax.amount.endswith("_us") else step.by,
            direction="back" if step.by < 0 else "ahead",
            newcomer=step.newcomer,
            process=step.process,
            expect=step.expect,
        )
        return sentence[0].upper() + sentence[1:]
    value = show_value(step.value)
    form = CREATES if step.old == NOTHING else ASKS[step.do]
    rows = step.key.split(",") if step.do in TRANSACTIONS else [step.key]
    sentence = form.format(who=step.who or "Somebody", key=join_names(rows), rows=rows, value=value)
    sentence += "" if step.on == ANY else f" at {place}"
    sentence += f" with {step.level}" if step.level else ""
    if step.old not in (None, NOTHING):
        sentence += f", if it is {show_value(step.old)}"
    if step.for_us:
        sentence += f", for {show_us(step.for_us)}"
    return f"{sentence[0].upper()}{sentence[1:]}."


def describe_partition(words: str) -> str:
    """Describe a network partition that is given as sides ("A|B,C"), as a link ("A-B") or as the
    name of a topology.
    """
    sides = [side.strip().replace(",", ", ") for side in words.split("|")]
    if len(sides) == 2 and not any("," in side or side == REST for side in sides):
        return f"{join_names(sides)} do not reach each other."
    if len(sides) == 2:
        alone = min((side for side in sides if side != REST), key=lambda side: side.count(","))
        return f"{join_names(alone.split(', '))} cannot reach the others."
    if len(sides) > 1:
        return f"{len(sides)} parts do not reach each other."
    if link := re.fullmatch(r"(\w+)-(\w+)", words) if words not in SHAPES else None:
        return f"{link[1]} and {link[2]} do not reach each other."
    return f"{CUTS.get(words, words)}."
