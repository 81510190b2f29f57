"""Recognize the form of each configuration file, and split the files into sections.

The files are read together, because Compose files, Helm values and Kubernetes resources can each
override or refer to others of their kind.
"""

import re
from collections.abc import Mapping, Sequence
from itertools import chain

from capray.addons.configs.entries import Place, Section
from capray.addons.configs.file_formats import compose, helm
from capray.addons.configs.file_formats.containers import is_mounted
from capray.addons.configs.file_formats.kubernetes import (
    merge_resources,
    read_resources,
    unwrap_lists,
)
from capray.addons.configs.file_formats.loader import MAX_FILES, Loader
from capray.addons.configs.file_formats.proxies import find_proxies, proxy_named
from capray.addons.configs.file_formats.texts import (
    client_sections,
    code_sections,
    output_sections,
    text_sections,
    yaml_section,
)
from capray.addons.configs.file_formats.variables import (
    apply_template_variables,
    belongs_to_template,
)
from capray.addons.configs.file_formats.yaml_cursor import RENDER, Cursor
from capray.addons.configs.file_formats.yaml_files import (
    InvalidYaml,
    as_mapping,
    load_documents,
    looks_like_yaml,
    merge_trees,
    scalars,
)

_YAML_NAME = re.compile(r"(?i)\.ya?ml\b")
_CONDITION = re.compile(r"(?m)^[^#\n]*?(?:\{%|\{\{|<%)-? *if\b")
_PROVISIONING = {
    "Terraform": re.compile(r'(?m)^(?:resource +"[\w-]+"|module|variable) +"[\w-]+" *\{'),
    "CloudFormation": re.compile(r"""\bType"?: *["']?AWS::"""),
    "Bicep": re.compile(r"(?m)^resource +\w+ +'Microsoft\."),
}


def parse_files(loaders: Sequence[Loader], policy: str = "") -> dict[Loader, list[Section]]:
    """Return the sections of each file. Raises InputError if a file cannot be parsed.

    The sections of merged files belong to one of them, and the others are left out of the
    result. `policy` is the product whose syntax applies to a file that does not reveal its product.
    """
    for loader in loaders:
        loader.policy = policy
    templates = {loader: loader.read(loader.path) for loader in loaders}
    texts, definers = apply_template_variables(templates)
    found: dict[Loader, list[Section]] = {loader: [] for loader in loaders}
    projects, resources, values = [], [], []
    for loader, text in texts.items():
        is_proxy_file = loader.path.suffix in (".cfg", ".conf", ".cnf", ".ini", ".toml")
        if is_proxy_file and (proxy := proxy_named(loader.path.stem.partition("-")[0])):
            loader.proxies.add(proxy)
            del found[loader]
            continue
        found[loader], documents = _sections_or_documents(text, loader, policy)
        for document in documents:
            tree = as_mapping(document.tree)
            loader.proxies.update(find_proxies(tree))
            if compose.is_compose(tree):
                projects.append((tree, loader))
            elif document["kind"].text and (
                document["apiVersion"] or document["spec"] or len(tree) == 1
            ):
                resources.append(document)
            elif helm.looks_like_values(loader.name, document):
                values.append(document)
            else:
                found[loader] += _plain_yaml_sections(document)
    for resource, sections in read_resources(merge_resources(resources)):
        found[resource.loader] += sections
    for loader in {resource.loader for resource in resources if not found[resource.loader]}:
        if loader.is_merged or loader.proxies:
            del found[loader]
    for document in _merge_values(values, found):
        found.setdefault(document.loader, []).extend(helm.values_sections(document))
    if projects:
        _add_project(projects, texts, found)
    for loader, text in texts.items():
        if not (text.strip() or is_mounted(loader.path, chain(*found.values()))):
            raise loader.refusal("it is empty")
    for loader, sections in found.items():
        if loader in definers or belongs_to_template(loader, sections, templates):
            sections.append(Section(kind="definitions"))
        is_conditional = _CONDITION.search(texts[loader])
        for section in sections:
            section.path = loader.path
            if is_conditional:
                section.guesses.append(f"all branches of the template {loader.name} apply")
    return found


def _add_project(
    projects: Sequence[tuple[compose.Mapped, Loader]],
    texts: Mapping[Loader, str],
    found: dict[Loader, list[Section]],
) -> None:
    """Give the sections of all Compose files and their environment files to the first file."""
    env_files = [loader for loader in texts if compose.is_env_file(loader.path)]
    variables = [compose.parse_env_file(texts[loader], loader) for loader in env_files]
    main = projects[0][1]
    found[main] += compose.project_sections(projects, variables)
    for loader in {loader for _, loader in projects} - {main}:
        del found[loader]
    for loader in env_files:  # Compose does not pass these variables to the containers.
        found[main] += [section for section in found.pop(loader) if section.kind == "code"]


def _sections_or_documents(
    text: str, loader: Loader, policy: str
) -> tuple[list[Section], list[Cursor]]:
    """Return the sections of a file that is not YAML, or else the file's YAML documents."""
    if not text.strip():
        return [], []
    if tool := next((name for name, sign in _PROVISIONING.items() if sign.search(text)), ""):
        raise loader.refusal(
            f"capray reads no {tool} and models no managed service",
            "If you run the servers yourself, pass their own configuration files",
        )
    place = Place(loader.name, "lines")
    if not _YAML_NAME.search(loader.name):
        if sections := output_sections(text, loader.name):
            loader.is_output = True
            return sections, []
        is_json = text.lstrip().startswith("{") and "{{" not in text and "{%" not in text
        is_code = not re.search(r'apiVersion"?:|^services:', text, re.MULTILINE) and code_sections(
            text, loader.name
        )
        if is_code or not (is_json or looks_like_yaml(text)):
            return text_sections(loader.name, text, loader, place, policy), []
    try:
        trees = load_documents(text, loader)
    except InvalidYaml as error:
        lines = text.split("\n")[max(0, error.args[0] - 2) : error.args[0]]
        tab = (
            ", which allows no tab in indentation"
            if any(x.lstrip(" ")[:1] == "\t" for x in lines)
            else ""
        )
        step = RENDER if "{{" in text else ""
        raise loader.refusal(f"line {error} is not valid YAML{tab}", step) from None
    for tree in map(as_mapping, trees):
        if tree.get("services") == "" and "image" in tree:
            raise loader.refusal("`services` is empty. Check the indentation of the file")
    cursors = [Cursor(tree, loader) for tree in trees if isinstance(tree, dict)]
    return [], [item for cursor in cursors for item in unwrap_lists(cursor)]


def _plain_yaml_sections(document: Cursor) -> list[Section]:
    entries, loader = document.mapping(), document.loader
    code = code_sections("\n".join(scalars(document.tree)), loader.name)
    if clients := client_sections(entries):
        return [*clients, *code]
    return [yaml_section(loader.name, entries, document.place("mapping")), *code]


def _merge_values(documents: list[Cursor], found: dict[Loader, list[Section]]) -> list[Cursor]:
    """Merge files of values as `helm install -f a -f b` does, unless their products differ."""
    if len(documents) > MAX_FILES:
        raise documents[-1].loader.refusal(f"it has more than {MAX_FILES} documents of Helm values")
    merged: list[Cursor] = []
    for document in documents:
        pair = [*merged[-1:], document]
        is_layer = merged and merged[-1].loader is not document.loader
        if not is_layer or len({s.product for one in pair for s in _probe(one)} - {""}) > 1:
            merged.append(document)
        else:
            found.pop(merged[-1].loader, None)
            tree = merge_trees(merged[-1].tree, document.tree or "", document.loader.inactive)
            merged[-1] = Cursor(tree, document.loader)
    return merged


def _probe(values: Cursor) -> list[Section]:
    """Return the sections of unmerged values, without recording any of their keys as inactive."""
    return helm.values_sections(Cursor(values.tree, Loader(values.loader.path)))
