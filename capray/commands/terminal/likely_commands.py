"""Find the command that a user probably meant, for the error message of a common wrong guess."""

import os
import re
import shlex
from collections.abc import Collection, Sequence
from contextlib import suppress
from itertools import pairwise, takewhile
from pathlib import Path

LIST_OPTIONS = ("--policy", "--durations", "--nodes")
DURATION = re.compile(r"[\d.]+(us|ms|s|min|h|d)\b")
CONSISTENCY = "--set read_consistency={} --set write_consistency={}"
_LEVELS = dict.fromkeys(("--consistency", "--consistency-level"), CONSISTENCY)
_FAULT = {"--fear": "--fault {}", "--duration": "--for {}"}
# For each command, the options that users guess, and the words to type instead.
INSTEAD = {
    "sweep": {"--partition-duration": "--durations {}", **_LEVELS},
    "run": {"--partition-duration": "--partition majority --for {}", **_FAULT, **_LEVELS},
    "why": _FAULT,
    "choose": {"--fear": "--fault {}", "--move": "--vary {}"},
    "compare": dict.fromkeys(("--y", "--metric", "--metrics"), "--measure {}"),
    "report": {
        "--format": "--figures {}",
        **dict.fromkeys(("--y", "--metric", "--metrics"), "--measure {}"),
    },
}
# For each command, the guessed options that it does not need, and the reason.
NEEDLESS = {
    "sweep": dict.fromkeys(
        ("--resume", "--continue"), "To resume a sweep, run the same command again"
    ),
    "export": dict.fromkeys(
        ("--format", "--csv"),
        "A results directory already has its metrics in table.csv and table.parquet",
    ),
}


def likely_command(arguments: Sequence[str], known: Collection[str] = ()) -> str:
    """Return a correction of a command line that failed, or "" if none is known.

    `known` has the options of the typed command. Any other option may be the name of a setting.

    >>> likely_command(["report", "results/mine", "--format=pdf"])
    'capray report results/mine --figures pdf'
    """
    typed = [part for it in arguments for part in (it.split("=", 1) if it[:2] == "--" else [it])]
    command, *words = typed or [""]
    # `capray run` also accepts a script for the sake of a policy that the script defines.
    is_sweep = command == "sweep" or (command == "run" and (not words[1:] or "--scale" in words))
    if command == "plot":
        command, words = _replace_plot(words)
    elif is_sweep and words and _is_experiment(Path(words[0])):
        command = "experiment"
    words = _replace_guessed_options(command, words)
    if known and command in ("run", "sweep"):
        words = _replace_settings(command, words, known)
    if command == "sweep":
        words = _join_lists(words)
    elif command == "run" and words != typed[1:]:  # Otherwise the error names the example itself.
        words = _replace_cap_class(words)
    return "" if [command, *words] == (typed or [""]) else shlex.join(["capray", command, *words])


def suggest_options(command: str, typed: str, known: Collection[str]) -> str:
    """Return a sentence on what to type instead of an unknown option, or "" if nothing is known.

    `known` has the command's options.

    >>> suggest_options("run", "--hinted-handoff", ["--set"])
    'Use --set hinted_handoff=VALUE'
    """
    if (command, typed) == ("choose", "--seeds"):  # Cassandra has an unrelated setting `seeds`.
        return "`capray choose` picks the number of trials itself"
    if reason := NEEDLESS.get(command, {}).get(typed):
        return reason
    if instead := INSTEAD.get(command, {}).get(typed):
        return f"Use {instead.replace('{}', 'VALUE')}"
    name = setting_named_by(typed) if "--set" in known else ""
    return name and f"Use --set {name}=VALUE"


def setting_named_by(option: str) -> str:
    """Return the setting of any policy that an option such as `--hinted-handoff` names, or ""."""
    from capray.policies import POLICIES, load
    from capray.scenario.parse_settings import fields_of

    name = option.lstrip("-").replace("-", "_")
    fields = (fields_of(load(policy).Settings) for policy in POLICIES)
    return name if any(name in own or f"{name}_us" in own for own in fields) else ""


def _replace_settings(command: str, words: Sequence[str], known: Collection[str]) -> list[str]:
    """Turn each unknown option that names a setting into `--set`, or into `--grid` for a list."""
    corrected, rest = [], list(words)
    while rest:
        word = rest.pop(0)
        name = setting_named_by(word) if word.startswith("--") and word not in known else ""
        if not name:
            corrected.append(word)
            continue
        value = rest.pop(0) if rest and not rest[0].startswith("--") else "true"
        option = "--grid" if command == "sweep" and "," in value else "--set"
        corrected += [option, f"{name}={value}"]
    return corrected


def _replace_cap_class(words: Sequence[str]) -> list[str]:
    """Replace a policy such as `cp` with the database that is the example of that class."""
    from capray.commands.support.trials.trial_options import find_cap_example_policies

    return [
        find_cap_example_policies(word).get(word, word) if before in ("run", "--policy") else word
        for before, word in pairwise(["run", *words])
    ]


def _replace_plot(words: list[str]) -> tuple[str, list[str]]:
    """Return the command that plots one or several results, with its option for a picture."""
    directories = list(takewhile(lambda word: not word.startswith("-"), words))
    command = "compare" if len(directories) > 1 else "report"
    for index, (option, path) in enumerate(pairwise(words)):
        if option == "--out" and (kind := Path(path).suffix[1:].lower()) in ("svg", "pdf", "png"):
            instead = ["--figure", path] if command == "compare" else ["--figures", kind]
            return command, [*words[:index], *instead, *words[index + 2 :]]
    return command, words


def _is_experiment(path: Path) -> bool:
    signs = (b"run_sweep_script", b"capray.commands.", b"STUDY")
    with suppress(OSError, ValueError):
        return path.suffix == ".py" and any(map(path.read_bytes().__contains__, signs))
    return False


def _replace_guessed_options(command: str, words: Sequence[str]) -> list[str]:
    corrected: list[str] = []
    for word in words:
        option = corrected[-1] if corrected else ""
        if option == "--partition" and DURATION.match(word):
            option = "--partition-duration"
        instead = INSTEAD.get(command, {}).get(option, "").split()
        if option == "--partition-duration" and {option, "--partition"} <= set(words):
            instead = instead[-2:]  # The user has already chosen a topology.
        if option == "--partition-duration" and instead and word.isdecimal():
            word += "s"
        if instead and not word.startswith("-"):
            corrected[-1:] = [part.format(word) for part in instead]
        else:
            corrected.append(word)
    return corrected


def _join_lists(words: Sequence[str]) -> list[str]:
    """Join the values of a list option with commas. A sweep's file may follow such a list."""
    joined: list[str] = []
    for word in words:
        is_value = not (
            word.startswith("-") or word.endswith(".toml") or "/" in word or os.path.isfile(word)
        )
        if is_value and len(joined) > 1 and joined[-2] in LIST_OPTIONS and joined[-1][:1] != "-":
            joined[-1] = f"{joined[-1].removesuffix(',')},{word}"
        else:
            joined.append(word)
    return joined
