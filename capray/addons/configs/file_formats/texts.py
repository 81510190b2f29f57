"""Split a text that is not YAML into sections: a product's own file, a script or an output."""

import re
from collections.abc import Sequence
from pathlib import Path

from capray.addons.configs.entries import Entry, Place, Section, placed
from capray.addons.configs.file_formats.comments import without_comments
from capray.addons.configs.file_formats.line_files import parse_lines, without_templates
from capray.addons.configs.file_formats.loader import Loader
from capray.addons.configs.file_formats.variables import apply_shell_constants
from capray.addons.configs.products import client_entries, formats, product_by_keys, product_of_file
from capray.addons.configs.values import keys_by_name
from capray.errors import InputError, quote
from capray.policies.common.render_config_files import config_files, config_keys

MAX_SCRIPT_VALUES = 5_000
_SCRIPT_NAME = re.compile(r"(?i)\.(?:env|sh|bash|service|sql)\b|dockerfile")
_CODE_NAME = re.compile(r"(?i)\.(?:js|cql)\b")
_SCRIPT_LINE = re.compile(r"(?m)\A#!|^(?:export |ExecStart=|(?i:ALTER SYSTEM|CONFIG SET) |--[a-z])")
_VARIABLE_LINE = re.compile(r"(?m)^[A-Z]+_[A-Z_]+=")


def output_sections(text: str, file: str) -> list[Section]:
    """Return the sections of the output of a running server, or none for any other text."""
    for policy, one in formats().items():
        if one.parse_output and (sections := one.parse_output(text)):
            place = Place(file, "running")
            for section in sections:
                section.product, section.kind = policy, "running"
                section.entries = placed(section.entries, place)
                section.homes = _file_homes(policy, "", section.entries, place)
            return sections
    return []


def code_sections(text: str, file: str) -> list[Section]:
    """Return the sections for the connection strings and the statements in a script."""
    text = without_comments(without_templates(text), file)
    sections = []
    for policy, one in formats().items():
        found = one.find_in_code(text) if one.find_in_code else []
        if sum(len(section.entries) for section in found) > MAX_SCRIPT_VALUES:
            problem = f"its scripts set more than {MAX_SCRIPT_VALUES:,} values"
            raise InputError(f"config: {quote(file)} is not accepted, because {problem}")
        for section in found:
            section.product, section.kind = policy, "code"
            section.entries = placed(section.entries, Place(file, "lines"))
            sections.append(section)
    return sections


def client_sections(entries: Sequence[Entry]) -> list[Section]:
    """Return a section for each database whose client an application's keys configure."""
    return [Section(own, policy, kind="code") for policy, own in client_entries(entries).items()]


def text_sections(
    name: str, text: str, loader: Loader, place: Place, policy: str = ""
) -> list[Section]:
    """Return the sections of a file, or of a file inside YAML, with one key on each line.

    `policy` is the product whose syntax applies if the file does not reveal its product.
    """
    if _SCRIPT_NAME.search(name) or text.startswith("#!"):
        text = apply_shell_constants(text, loader)
    code = code_sections(text, loader.name)
    is_json = text.lstrip().startswith("{") and name.endswith(".json")
    if code and (_CODE_NAME.search(name) or is_json or any(s.role == "members" for s in code)):
        return code
    is_code = _CODE_NAME.search(name) or name.lower().endswith(".sql")
    entries = parse_lines(without_comments(text, name) if is_code else text, loader)
    if clients := client_sections(placed(entries, place)):
        return [*clients, *code]
    product = product_of_file(name, entries)
    syntax = product or policy
    parse = formats()[syntax].parse if syntax in formats() else None
    flags = set(re.findall(r"(?:--|-D\w+\.|-c )([\w.-]+)", text))
    is_script = _SCRIPT_NAME.search(name) or _SCRIPT_LINE.search(text)
    is_environment = _VARIABLE_LINE.search(text) and not _is_own_file(
        syntax, name, [entry for entry in entries if entry.key not in flags]
    )
    if parse and not (is_script or is_environment):
        path: Path | None = loader.path if place.form == "lines" else None
        entries = parse(text, loader, path)
        # The product's parser has read the lines that were also found as code.
        code = [section for section in code if (section.product, section.role) != (syntax, "lines")]
    elif place.form == "lines":
        entries = [_place_in_script(entry, flags, place.file) for entry in entries]
    entries = placed([*entries, *_match_whole_lines(text, syntax)], place)
    sets_variables = is_environment or (is_script and any(e.key.isupper() for e in entries))
    homes = (
        {}
        if sets_variables or _SCRIPT_NAME.search(name)
        else _file_homes(syntax, name, entries, place)
    )
    script = without_comments(text, name) if is_script or is_environment else ""
    return [Section(entries, product, kind="file", homes=homes, script=script), *code]


def _is_own_file(policy: str, name: str, entries: Sequence[Entry]) -> bool:
    """Return whether a file with names of variables is nevertheless in its product's own syntax."""
    if name.endswith((".properties", ".cnf", ".cfg")) or name in config_files(policy):
        return True
    if policy not in formats():
        return False
    product = formats()[policy]
    plain = [e for e in entries if not (e.key.isupper() or product.mark_prefix(e).prefix)]
    return bool(product_by_keys(plain)) or any(e.names[0] in keys_by_name(policy) for e in plain)


def _place_in_script(entry: Entry, flags: set[str], file: str) -> Entry:
    """Give a variable or a flag in a script, a unit or an environment file its place."""
    if entry.key.isupper() and "_" in entry.key:
        return entry._replace(place=Place(file, "env", key=entry.key))
    if entry.key in flags:
        return entry._replace(place=Place(file, "flags", key=entry.key))
    return entry


def yaml_section(name: str, entries: list[Entry], place: Place) -> Section:
    """Return the section of a product's own YAML file, or of other YAML such as Ansible's."""
    product = product_of_file(name, entries)
    if not product:
        return Section(entries, kind="variables")
    outermost = ((*entry.parents, entry.key)[0] for entry in entries)
    prefixed = [key for key in outermost if key.lower().startswith(f"{product}_")]
    # Ansible's variables are in lower case, and capitals may be a mistake in the product's file.
    is_mistake = all(map(str.isupper, prefixed)) and _is_own_file(product, name, entries)
    if not formats()[product].is_yaml or (prefixed and not is_mistake):
        return Section(entries, product, kind="variables")
    return Section(entries, product, kind="file", homes=_file_homes(product, name, entries, place))


def _file_homes(policy: str, name: str, entries: list[Entry], place: Place) -> dict[str, Place]:
    """Return `place` as the home of the product's file that the text is, if that is clear."""
    files, index = config_files(policy), keys_by_name(policy) if policy else {}
    settings = {index[e.names[0]][0].setting for e in entries if e.names[0] in index}
    counts = {
        file: sum(label.partition("=")[0] in settings for label in lines)
        for file, lines in files.items()
    }
    # The name decides only among the files whose keys the text has.
    best = max(counts, key=lambda file: (counts[file] > 0, file == name, counts[file]), default="")
    places = [entry.place for entry in entries if entry.place]
    if not best or any(one.form != place.form for one in places):
        return {}
    is_grouped = place.form == "lines" and places
    return {best: Place(place.file, "lines", places[-1].path) if is_grouped else place}


def _match_whole_lines(text: str, policy: str) -> list[Entry]:
    """Return entries for a product's known lines that are not pairs of a key and a value.

    Such an entry has the line's template as its key.
    """
    entries = []
    for key in config_keys(policy):
        if not key.name:
            pattern = r"(\w+)".join(map(re.escape, re.split(r"\{\w*\}", key.line.template)))
            for match in re.finditer(rf"(?m)^{pattern}$", text):
                entries.append(Entry(key.line.template, match[match.lastindex or 0]))
    return entries
