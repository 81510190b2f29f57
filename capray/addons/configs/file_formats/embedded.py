"""Find the options in a command line. Nothing is executed."""

import re

from capray.addons.configs.entries import Entry, unquote

_WORD = re.compile(r"""(?:"[^"\n]{0,2000}"|'[^'\n]{0,2000}'|\S)+""")
_ENDS_FLAG = ("-c", "&&", "&", "|", "||")
# The first word of a Java property names its program, unless only `enabled` would remain.
_FLAG = re.compile(r"(?:--|-D(?:\w+\.(?!enabled\b))?)([A-Za-z][\w.-]*)(?:[= ](.*))?")


def holds_flags(key: str) -> bool:
    """Return whether a key such as `EXTRA_FLAGS` or `ExecStart` holds command-line flags."""
    return key.lower().endswith(("flags", "args", "opts", "options", "execstart"))


def parse_flags(command: str, depth: int = 0) -> list[Entry]:
    """Return the options of a command: `--k=v`, `--k v`, `-c k=v` and `--override k=v`.

    A flag without a value is true. Quoted commands, as in `sh -c "..."`, are searched too.
    """
    words = [unquote(word.strip("[],;")) for word in _WORD.findall(command)]
    entries = []
    is_value = False
    for word, following in zip(words, [*words[1:], "--"]):
        flag = _FLAG.fullmatch(word)
        if is_value:
            is_value = False
        elif word in ("-c", "--override", "--config", "--set", "--setParameter") and (
            pair := re.fullmatch(r"([\w.-]+)=(.*)", following)
        ):
            entries.append(Entry(pair[1], unquote(pair[2])))
            is_value = True
        elif pair := re.fullmatch(r"(?:-c|--set=)(\w{5,60})=(.*)", word):
            entries.append(Entry(pair[1], unquote(pair[2])))
        elif flag and flag[2] is not None:
            entries.append(Entry(flag[1], unquote(flag[2])))
        elif flag:
            is_value = not following.startswith("--") and following not in _ENDS_FLAG
            entries.append(Entry(flag[1], following.strip("\"'") if is_value else "true"))
        elif " " in word and depth < 2:
            entries += parse_flags(word, depth + 1)
    return entries
