"""The steps of a story, one a line: what a client asks, what breaks and mends, what must be so.

    1s    write x = 1 at London
    2s    read x at Paris, expect 1
    3s    cut London|Paris
    4s    ann writes x = 2 if 1
    5s    ann locks seat
    6s    ann pays 80 from joint to shop
    +10s  heal

Who is named walks: `ann reads x at Paris`, then `at any`, by the rules of her store's library.

Decides: which lines are steps, and how a step is written.  May not know: how it is carried out.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Sequence
from typing import Any

import msgspec

from capray.errors import UNITS_US, InputError, duration_us, invalid_value, show_us

TRANSACTIONS = ("pay", "leave", "check")  # their `key` names their rows, with commas between
NAMED = ("lock", "unlock", "increment", *TRANSACTIONS)  # by somebody with a name only
ASKS = ("write", "read", "delete", "remove", "send", "poll", *NAMED)
# what somebody with a name does
VERBS = {"adds": "increment", **{f"{do}s": do for do in ASKS if do != "increment"}}
ANY = "any"  # the server that a client's library chooses
FAULTS = {  # what a step says -> the kind of fault
    "cut": "partition",
    "unplug": "partition",
    "crash": "crash-process",
    "crash-host": "crash-host",
    "pause": "pause",
    "slow": "slow",
    "skew": "skew",
    "add": "add",
    "remove-member": "remove",
    "replace": "replace",
    "wipe": "wipe",
    "force-new-cluster": "force-new-cluster",
}
ENDS = {  # what a step says -> the steps that it ends
    "heal": ("cut",),
    "plug": ("unplug",),
    "restart": ("crash", "crash-host"),
    "resume": ("pause",),
}
FORMS = {  # for whom a step is misread
    "write": "write KEY = VALUE at NODE, KEY = VALUE if OLD, or KEY = VALUE for 10s",
    "read": "read KEY at NODE",
    "delete": "delete KEY at NODE",
    "remove": "remove VALUE from KEY at NODE, or remove NODE",
    "lock": "NAME locks KEY",
    "unlock": "NAME unlocks KEY",
    "increment": "NAME adds 1 to KEY",
    "pay": "NAME pays 80 from ACCOUNT to ACCOUNT",
    "leave": "NAME leaves if NAME stays",
    "check": "NAME checks ROW and ROW, with any number of rows",
    "send": "send KEY VALUE at NODE, which appends to a log",
    "poll": "poll KEY at NODE, or poll KEY from 0 at NODE to read a log from an offset",
    "cut": "cut A|B,C or the name of a partition shape",
    "heal": "heal, or heal A|B,C to end only that partition",
    "unplug": "unplug NODE or unplug NAME, which disconnects a node or a named client",
    "plug": "plug NODE, which was unplugged",
    "crash": "crash NODE",
    "crash-host": "crash-host NODE",
    "restart": "restart NODE",
    "pause": "pause NODE",
    "resume": "resume NODE",
    "slow": "slow NODE by 50",
    "skew": "skew NODE by 5s",
    "add": "add NODE, which is not a member yet",
    "remove-member": "remove NODE",
    "replace": "replace NODE by NODE",
    "wipe": "wipe NODE, which erases the node's disk",
    "force-new-cluster": "force-new-cluster at NODE",
    "expect": "expect SENTENCE",
}
_NODE = r"(?P<on>\S+)"
_ROW = r"[^\s,]+"
_LEVEL = r"(?: with (?P<level>[A-Za-z_]+))?"
_TEXT = r'"(?:[^"\\]|\\.)*"'
_PATTERNS = {
    "write": rf"(?P<key>\S+) *= *(?P<value>{_TEXT}|.+?)(?: if (?P<old>{_TEXT}|.+?)| for (?P<lasts>[0-9.]+ *[a-z]+))? at {_NODE}{_LEVEL}",
    "increment": rf"(?P<value>-?\d+) to (?P<key>\S+) at {_NODE}",
    "pay": rf"(?P<value>\d+) from (?P<key>{_ROW} to {_ROW}) at {_NODE}",
    "leave": rf"if (?P<key>{_ROW}) stays at {_NODE}",
    "check": rf"(?P<key>{_ROW}(?:(?:, | and ){_ROW})*) at {_NODE}",
    "send": rf"(?P<key>\S+) (?P<value>{_TEXT}|\S+) at {_NODE}",
    "poll": rf"(?:(?P<key>(?!at |from )\S+) )?(?:from (?P<value>\d+) )?at {_NODE}",
    "read": rf"(?P<key>\S+) at {_NODE}{_LEVEL}",
    "lock": rf"(?P<key>\S+) at {_NODE}",
    "unlock": rf"(?P<key>\S+) at {_NODE}",
    "delete": rf"(?P<key>\S+) at {_NODE}",
    "remove": rf"(?P<value>.+) from (?P<key>\S+) at {_NODE}",
    "cut": r"(?P<on>.+)",
    "heal": r"(?P<on>.*)",
    "slow": rf"{_NODE} by (?P<by>\S+)",
    "skew": rf"{_NODE} by (?P<by>\S+)",
    "replace": rf"{_NODE} by (?P<newcomer>\S+)",
    "force-new-cluster": rf"at {_NODE}",
    "expect": r"(?P<expect>.+)",
}
# `x = 2 at A if 1`: what people write in place of `x = 2 if 1 at A`
_CONDITION_LAST = re.compile(
    rf'(\S+ *= *(?:{_TEXT}|[^"]+?))( at \S+(?: with [A-Za-z_]+)?)( if (?:{_TEXT}|[^\s,]+)| for [0-9.]+ *[a-z]+)(?=, expect |$)'
)
_LINE = re.compile(
    rf"(?P<later>\+?) *(?P<at>[0-9.]+ *(?:{'|'.join(UNITS_US)})|0)\s+(?P<do>[^\s=]+)(?P<rest>.*)"
)
_LASTS = re.compile(r"(?P<rest>.*\S) for (?P<for>[0-9.]+ *[a-z]+)")
_WORD = re.compile(r"[^\W\d][\w-]*")


class Step(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One line of a story.

    `do` is a key of FORMS.  `on` is a node's name or number or `leader`, or a cut in the words of
    `--partition`.  `for_us` is how long a fault lasts (0: until a later step ends it, or for ever),
    or what is written.
    `by` is a slow node's factor, or by how many microseconds a skewed clock jumps.
    `newcomer` is the node that takes another's place.
    `expect` is what must come: of a request its answer, else a sentence about that instant.
    `who` asks, where somebody is named; `old` is the value that a write expects to find (`nothing`:
    none), `level` the consistency that a request asks for.
    """

    at_us: int
    do: str
    on: str = ""
    key: str = ""
    value: int | str | None = None
    for_us: int = 0
    by: int = 0
    newcomer: str = ""
    expect: str = ""
    who: str = ""
    old: int | str | None = None
    level: str = ""


def read_steps(text: str | Iterable[str]) -> tuple[Step, ...]:
    """The steps of a text, or of a list of lines.  Raises InputError that quotes the line."""
    steps: list[Step] = []
    for line in text.splitlines() if isinstance(text, str) else text:
        said = _without_remark(line).strip()
        if said:
            now = steps[-1].at_us if steps else 0
            steps.append(_with_log(read_step(said, now), steps, said))
            if steps[-1].at_us < now:
                raise invalid_value(
                    "step", said, f"a time at or after that of the previous step, {show_us(now)}"
                )
    return tuple(steps)


def _with_log(step: Step, earlier: Sequence[Step], said: str) -> Step:
    """`bob polls`: the log that was sent to last."""
    if step.do != "poll" or step.key:
        return step
    logs = [one.key for one in earlier if one.do == "send"]
    if not logs:
        raise invalid_value("step", said, f"{FORMS['poll']}; KEY is optional only after a send")
    return msgspec.structs.replace(step, key=logs[-1])


def _without_remark(line: str) -> str:
    """The line up to a # that stands outside quotation marks."""
    return re.match(r'(?:[^"#]|"(?:[^"\\]|\\.)*"|")*', line)[0]  # type: ignore[index]


def read_step(line: str, now_us: int = 0) -> Step:
    """One line as a step; a time such as `+1s` counts from `now_us`.  Raises InputError."""
    found = _LINE.fullmatch(line)
    if found is None:
        units = ", ".join(UNITS_US)
        said = f"a time and an action, such as 3s write x = 1 at A (units: {units})"
        raise invalid_value("step", line, said)
    do, rest = found["do"], _CONDITION_LAST.sub(r"\1\3\2", found["rest"].strip())
    verb = re.split("[ ,]", rest, maxsplit=1)[0]
    who, more = "", rest.removeprefix(verb)
    if do not in FORMS and verb in VERBS:
        who, do, rest = do, VERBS[verb], _somewhere(more.strip())
    if do not in FORMS or (do in NAMED and not who):
        raise invalid_value("step", line, "one of " + ", ".join(FORMS))
    if do == "remove" and re.fullmatch(_NODE, rest):
        do = "remove-member"
    at_us = duration_us(found["at"], "step") + (now_us if found["later"] else 0)
    expect = ""
    if do in ASKS:
        rest, _, expect = (part.strip() for part in rest.partition(", expect "))
    lasts = _LASTS.fullmatch(rest) if do in FAULTS else None
    parts = re.fullmatch(_PATTERNS.get(do, _NODE), lasts["rest"] if lasts else rest)
    if parts is None:
        more = ", optionally followed by a duration such as `for 20s`" if do in FAULTS else ""
        if do in ASKS:
            more = ", optionally followed by an expected result such as `, expect ok`"
        raise invalid_value("step", line, FORMS[do] + more)
    named = {name: text for name, text in parts.groupdict().items() if text is not None}
    lasting = named.pop("lasts", lasts["for"] if lasts else "")
    if "old" in named and not who:
        raise invalid_value(
            "step", line, "a named client for a conditional write, as in ann writes x = 2 if 1"
        )
    if do == "write" and lasting and not who:
        raise invalid_value(
            "step", line, "a named client for a write with a TTL, as in ann writes x = 2 for 10s"
        )
    given: dict[str, Any] = {"expect": expect, "who": who, **named}
    for name in ("value", "old"):
        if name in given:
            given[name] = read_value(given[name])
    if do in TRANSACTIONS:
        rows = re.split(", | and | to ", given["key"])
        given["key"] = ",".join([who] * (do == "leave") + rows)
    if "by" in given:
        given["by"] = _amount(do, given["by"])
    return Step(at_us=at_us, do=do, for_us=duration_us(lasting, "for") if lasting else 0, **given)


def _somewhere(words: str) -> str:
    """What somebody does, with a place: where none is said, at the server that their library takes."""
    does, comma, expected = words.partition(", expect ")
    what, place, level = re.fullmatch(r"(.*?)( at \S+)?( with [A-Za-z_]+)?", does).groups("")  # type: ignore[union-attr]
    return f"{what}{place or f' at {ANY}'}{level}{comma}{expected}"


def _amount(do: str, text: str) -> int:
    """A slow node's factor, or a skewed clock's jump in microseconds."""
    if do == "slow":
        if not text.isdecimal():
            raise invalid_value("by", text, "a whole number, which is the node's slowdown factor")
        return int(text)
    return -duration_us(text[1:], "by") if text.startswith("-") else duration_us(text, "by")


def read_value(text: str) -> int | str:
    """A whole number, a word, or any text in quotation marks.  Raises InputError."""
    text = text.strip()
    if re.fullmatch(r"-?\d+", text):
        return int(text)
    if _WORD.fullmatch(text):
        return text
    try:
        value = json.loads(text)
    except json.JSONDecodeError:
        value = None
    if not isinstance(value, str):
        raise invalid_value(
            "value", text, 'a whole number, a word, or text in quotation marks: "two words"'
        )
    return value


def show_value(value: object) -> str:
    """A value as `read_value` reads it."""
    if isinstance(value, str) and not _WORD.fullmatch(value):
        return json.dumps(value, ensure_ascii=False)
    return str(value)


def show_time(us: int) -> str:
    """A duration that `duration_us` reads back to the microsecond."""
    said = show_us(us)
    if duration_us(said) == us:
        return said
    return f"{us // 1000}.{us % 1000:03}".rstrip("0") + "ms"


def _from(step: Step) -> str:
    return "" if step.value is None else f" from {step.value}"


def format_step_action(step: Step) -> str:
    """What a step does, without its time and what is expected."""
    lasts = f" for {show_time(step.for_us)}" if step.for_us else ""
    condition = lasts if step.old is None else f" if {show_value(step.old)}"
    rows = step.key.split(",")
    said = {
        "pay": f"pay {step.value} from {' to '.join(rows)} at {step.on}",
        "leave": f"leave if {rows[-1]} stays at {step.on}",
        "check": f"check {' and '.join(rows)} at {step.on}",
        "write": f"write {step.key} = {show_value(step.value)}{condition} at {step.on}",
        "increment": f"add {step.value} to {step.key} at {step.on}",
        "send": f"send {step.key} {show_value(step.value)} at {step.on}",
        "poll": f"poll {step.key}{_from(step)} at {step.on}".replace("  ", " "),
        "remove": f"remove {show_value(step.value)} from {step.key} at {step.on}",
        "slow": f"slow {step.on} by {step.by}",
        "skew": f"skew {step.on} by {'-' * (step.by < 0)}{show_time(abs(step.by))}",
        "remove-member": f"remove {step.on}",
        "replace": f"replace {step.on} by {step.newcomer}",
        "force-new-cluster": f"force-new-cluster at {step.on}",
        "expect": f"expect {step.expect}",
    }.get(step.do)
    if said is None:
        said = f"{step.do} {step.key} at {step.on}" if step.do in ASKS else f"{step.do} {step.on}"
    if step.who:
        said = said.removesuffix(f" at {ANY}")
        verb, _, rest = said.partition(" ")
        said = f"{step.who} {verb}s {rest}"
    level = f" with {step.level}" if step.level else ""
    return said.strip() + level + (lasts if step.do in FAULTS else "")


def format_step_line(step: Step) -> str:
    """A step as a line of its story: `read_step` gives it back."""
    expected = f", expect {step.expect}" if step.expect and step.do in ASKS else ""
    return f"{show_time(step.at_us):<6}  {format_step_action(step)}{expected}"


def fault_end_time(steps: Sequence[Step], index: int) -> int | None:
    """When the fault that a step begins is ended by a later step; None: by none."""
    fault = steps[index]
    for later in steps[index + 1 :]:
        same = later.on == fault.on or (later.do == "heal" and not later.on)
        if same and fault.do in ENDS.get(later.do, ()):
            return later.at_us
    return None


def validate_recovery_steps(steps: Sequence[Step]) -> None:
    """Refuse a step that ends what no step before it began.  Raises InputError."""
    for index, step in enumerate(steps):
        begun = [one for one in steps[:index] if one.do in ENDS.get(step.do, ())]
        if step.do in ENDS and not any(step.on in ("", one.on) for one in begun):
            known = ", ".join(dict.fromkeys(format_step_action(one) for one in begun))
            raise InputError(
                f"step: {format_step_line(step)!r} is not accepted; it takes "
                "a fault that an earlier step began: "
                + (known or f"there is no {' or '.join(ENDS[step.do])} before it")
            )
