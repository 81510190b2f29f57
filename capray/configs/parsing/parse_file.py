"""Recognize the format of a configuration file, and split the file into sections."""

from __future__ import annotations

import re

from capray.configs.entries import (
    Entry,
    Section,
    apply_placeholder_defaults,
    blank_out_templates,
)
from capray.configs.parsing.containers import compose_sections, is_compose, resource_sections
from capray.configs.parsing.embedded import parse_client_code
from capray.configs.parsing.line_files import parse_lines
from capray.configs.parsing.loader import Loader
from capray.configs.parsing.yaml_files import InvalidYaml, load_documents, looks_like_yaml, scalars
from capray.configs.products import PRODUCTS, product_by_name, product_of_file
from capray.policies.common.render_config_files import config_keys

_YAML_NAME = re.compile(r"(?i)\.ya?ml\b")
_CODE_NAME = re.compile(r"(?i)\.(?:js|cql)\b")
_CONDITION = re.compile(r"\{%-?\s*if\b|\{\{-?\s*if\b|<%-?\s*if\b")


def parse_file(loader: Loader) -> list[Section]:
    """Return the sections of the loader's file. Raises InputError if the file cannot be parsed."""
    name, text = loader.path.name, loader.read(loader.path)
    if not text.strip():
        raise loader.refusal("it is empty")
    if _CONDITION.search(text):
        loader.notes.append(f"{name} is a template, and all branches of its conditions were read.")
    code = parse_client_code(apply_placeholder_defaults(blank_out_templates(text)))
    is_json = text.lstrip().startswith("{") and not code and "{{" not in text and "{%" not in text
    if _YAML_NAME.search(name) or is_json or (looks_like_yaml(text) and not code):
        sections = _yaml_sections(text, loader)
    else:
        is_code = _CODE_NAME.search(name) or any(e.parents[0] == "members" for e in code)
        entries = [] if is_code and code else parse_lines(text, loader, loader.path)
        entries += _match_whole_lines(text)
        sections = [Section(entries, product_of_file(name, entries)), Section(code)]
    for section in sections:
        section.entries = [entry._replace(file=entry.file or name) for entry in section.entries]
        section.product = section.product or _product_of_code(section.entries)
    return sections


def _yaml_sections(text: str, loader: Loader) -> list[Section]:
    try:
        documents = load_documents(text, loader)
    except InvalidYaml as error:
        raise loader.refusal(f"line {error} is not valid YAML") from None
    sections = []
    for document in documents:
        if not isinstance(document, dict):
            continue
        if document.get("services") == "" and "image" in document:
            raise loader.refusal("`services` is empty. Check the indentation of the file")
        if is_compose(document):
            sections += compose_sections(document, loader)
        else:
            sections += resource_sections(document, loader)
            if document.get("kind") != "Secret":
                sections.append(Section(parse_client_code("\n".join(scalars(document)))))
    return sections


def _product_of_code(entries: list[Entry]) -> str:
    """Return the product that `embedded.py` or `_match_whole_lines` attributed entries to."""
    for entry in entries:
        if entry.parents[:1] == ("members",) and entry.key == "host":
            return "mongodb"
        if entry.parents in (("mongodb",), ("cassandra",)):
            return product_by_name(entry.parents[0])
    return ""


def _match_whole_lines(text: str) -> list[Entry]:
    """Return entries for known configuration lines that are not key-value pairs, such as CQL.

    The known lines are those of `FILES`. Such an entry has the line's template as its key, and the
    policy as its parent.
    """
    entries = []
    for policy in PRODUCTS:
        for key in config_keys(policy):
            if not key.name:
                pattern = r"(\w+)".join(map(re.escape, re.split(r"\{\w*\}", key.line.template)))
                for match in re.finditer(rf"(?m)^{pattern}$", text):
                    entries.append(Entry(key.line.template, match[match.lastindex or 0], (policy,)))
    return entries
