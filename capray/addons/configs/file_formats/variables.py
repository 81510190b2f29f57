"""Replace the variables that the given files define with a constant.

Nothing is evaluated. A variable with a filter, a condition or several assignments stays a
placeholder, which stops the command if the model needs its value.

A shell variable is a constant if it is assigned once, on an unindented line. `{{ name }}` is a
constant if one of the YAML files defines `name` at its top level, and `${NAME}` in a mounted
template is one if the template's containers agree on the value.
"""

import re
from collections import Counter
from collections.abc import Mapping, Sequence

from capray.addons.configs.entries import Section
from capray.addons.configs.file_formats.loader import Loader
from capray.addons.configs.file_formats.yaml_files import InvalidYaml, as_mapping, load_documents

_CONSTANT = re.compile(r"[\w.-]{1,60}")
_ASSIGNMENT = re.compile(r"""(?m)^(?:export |readonly )?(\w+)=(["']?)([\w.-]{1,60})\2[ \t]*$""")
_CHANGE = re.compile(r"(?<![\w$])(\w+)(?:[-+*]?=|\+\+|--)|\b(?:for|read(?: -\w)*|unset) (\w+)")
_SHELL_VARIABLE = re.compile(r"\$(?:\{(\w+)\}|(\w+))")
_TEMPLATE_VARIABLE = re.compile(r"\{\{ *(\w+) *\}\}")
_TEMPLATE_CODE = re.compile(r"\{[{%]([^{}\n]{1,500})[%}]\}")
_ANSIBLE_FOLDERS = {"group_vars", "host_vars", "defaults", "vars"}


def apply_shell_constants(script: str, loader: Loader) -> str:
    r"""Return a script with the value of each variable that one unindented line assigns.

    >>> from pathlib import Path
    >>> apply_shell_constants("A=2\nB=3\nB=4\necho $A ${B}", Loader(Path("start.sh")))
    'A=2\nB=3\nB=4\necho 2 ${B}'
    """
    if "$" not in script:
        return script
    changes = Counter(assigned or looped for assigned, looped in _CHANGE.findall(script))
    constants = {one[1]: one for one in _ASSIGNMENT.finditer(script) if changes[one[1]] == 1}
    used: set[str] = set()

    def substitute(match: re.Match[str]) -> str:
        assignment = constants.get(match[1] or match[2])
        if assignment is None or assignment.start() > match.start():
            return match[0]
        used.add(assignment[0])
        return assignment[3]

    script = _SHELL_VARIABLE.sub(substitute, script)
    loader.inactive += sorted(used)
    return script


def apply_environments(text: str, environments: Sequence[Mapping[str, str]]) -> str:
    """Replace each `$NAME` for which all of the `environments` have the same constant.

    >>> apply_environments("${A} $B", [{"A": "1", "B": "2"}, {"A": "1"}])
    '1 $B'
    """

    def substitute(match: re.Match[str]) -> str:
        values = {variables.get(match[1] or match[2], "") for variables in environments}
        return min(values) if len(values) == 1 and _CONSTANT.fullmatch(min(values)) else match[0]

    return _SHELL_VARIABLE.sub(substitute, text)


def belongs_to_template(
    loader: Loader, sections: Sequence[Section], texts: Mapping[Loader, str]
) -> bool:
    """Return whether a file holds the variables of a template among the other `texts`.

    The template must mention one of the variables, or the file must lie where Ansible looks for them.
    """
    others = "\n".join(text for other, text in texts.items() if other is not loader)
    words = set(re.findall(r"\w+", " ".join(_TEMPLATE_CODE.findall(others))))
    entries = [entry for one in sections if one.kind == "variables" for entry in one.entries]
    names = {(*entry.parents, entry.key)[0] for entry in entries}
    is_in_folder = _ANSIBLE_FOLDERS.intersection(loader.path.absolute().parts[-3:-1])
    return bool(words & names or (words and names and is_in_folder))


def apply_template_variables(texts: Mapping[Loader, str]) -> tuple[dict[Loader, str], set[Loader]]:
    """Replace each `{{ name }}` for which a YAML file has a constant at its top level.

    Returns the new texts, and the files whose variables were used. Of two files, the later wins.
    """
    names = {name for text in texts.values() for name in _TEMPLATE_VARIABLE.findall(text)}
    defined: dict[str, tuple[str, Loader]] = {}
    for loader, text in texts.items():
        if not (names and loader.path.suffix in (".yml", ".yaml", "")):
            continue
        try:  # The file is parsed again later, so this pass must not count towards its limits.
            documents = load_documents(text, Loader(loader.path))
        except InvalidYaml:
            continue
        for name, value in as_mapping(documents[0] if len(documents) == 1 else "").items():
            defined.pop(name, None)
            if name in names and isinstance(value, str) and _CONSTANT.fullmatch(value):
                defined[name] = value, loader

    def substitute(match: re.Match[str]) -> str:
        return defined[match[1]][0] if match[1] in defined else match[0]

    for name, (value, loader) in defined.items():
        loader.inactive.append(f"{name}: {value}")
    replaced = {loader: _TEMPLATE_VARIABLE.sub(substitute, text) for loader, text in texts.items()}
    return replaced, {loader for _, loader in defined.values()}
