"""Apply the rules of Docker Compose: `.env`, interpolation, override files, `extends` and profiles.

The process environment is never consulted, so a variable that no file defines stays a placeholder.
"""

import io
import logging
import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from dotenv import dotenv_values

from capray.addons.configs.entries import Entry, Place, Section, placed, printable
from capray.addons.configs.file_formats.containers import container_sections, is_configuration
from capray.addons.configs.file_formats.loader import Loader
from capray.addons.configs.file_formats.stop_keys import COMPOSE_GRACE, read_stop_keys
from capray.addons.configs.file_formats.texts import text_sections
from capray.addons.configs.file_formats.volumes import INLINE_CONFIGS, compose_mounts
from capray.addons.configs.file_formats.yaml_cursor import Cursor
from capray.addons.configs.file_formats.yaml_files import (
    REPLACES,
    InvalidYaml,
    Tree,
    as_mapping,
    as_text,
    load_documents,
    merge_trees,
    scalars,
)
from capray.common.nesting import MAX_DEPTH

Mapped = dict[str, Tree]
_VARIABLE = re.compile(
    r"\$\$|\$\{(\w{1,100})(?:(:?)([-+?])([^{}]{0,500}))?\}|\$([A-Za-z_]\w{0,99})"
)
_DOLLAR = "\0"  # This stands for a dollar sign that is not interpolated again.
_MAIN_FILE = re.compile(r"((?:docker-)?compose)\.ya?ml")


def is_compose(document: Mapped) -> bool:
    """Return whether a YAML document is a Compose file, including one in format version 1."""
    if "apiVersion" in document:
        return False
    if "services" in document:
        keys = {"image", "build", "extends", "environment", "command", "deploy", "scale"}
        return any(keys & as_mapping(s).keys() for s in as_mapping(document["services"]).values())
    images = [as_mapping(s).get("image", as_mapping(s).get("build")) for s in document.values()]
    is_counted = any(
        re.search("(?i)replica", key) for s in document.values() for key in as_mapping(s)
    )
    return bool(images) and all(isinstance(image, str) for image in images) and not is_counted


def is_env_file(path: Path) -> bool:
    """Return whether a file's name is that of the variables for Compose's interpolation."""
    return path.name.startswith(".env") or path.name.endswith(".env")


def parse_env_file(text: str, loader: Loader) -> dict[str, str]:
    """Return the variables of an environment file, in which a value may use earlier variables."""
    logging.getLogger("dotenv.main").setLevel(logging.ERROR)  # It logs the lines that it skips.
    variables: dict[str, str] = {}
    for name, value in dotenv_values(stream=io.StringIO(text), interpolate=False).items():
        if value is not None:
            variables[name] = interpolate(value, variables, loader)
    return variables


def interpolate(text: str, variables: Mapping[str, str], loader: Loader) -> str:
    """Replace `$NAME` and `${NAME:-default}` in all its forms. An unknown variable is kept."""

    def substitute(match: re.Match[str]) -> str:
        name, colon, operator, other = match[1] or match[5], match[2], match[3], match[4]
        if not name:
            return _DOLLAR
        is_set = name in variables and bool(variables[name] or not colon)
        if operator == "+":
            return other if is_set else ""
        if not is_set:
            return other if operator == "-" else _DOLLAR + name
        loader.count_text(variables[name])
        loader.inactive.append(f"{name}={variables[name]}")  # The use counts, not the definition.
        return variables[name].replace("$", _DOLLAR)

    for _ in range(3 if "$" in text else 0):  # A default may itself be a placeholder.
        text = _VARIABLE.sub(substitute, text)
    return text.replace(_DOLLAR, "$")


def project_sections(
    files: Sequence[tuple[Mapped, Loader]], env_files: Sequence[Mapping[str, str]]
) -> list[Section]:
    """Return the sections of the project that Compose files form, of which later ones override."""
    main = files[0][1]
    if not env_files and (beside := main.file_below(".env", main.path)):
        env_files = [parse_env_file(main.read(beside), main)]
        main.notes.append(f"The file .env beside {main.name} was read, as Compose does.")
    variables = {name: value for file in env_files for name, value in file.items()}
    services: Mapped = {}
    owners: dict[str, Loader] = {}
    sections: list[Section] = []
    configs: dict[str, Cursor] = {}
    for document, loader in [*files, *_override_file(files)]:
        document = as_mapping(_interpolated(document, variables, loader))
        for name, tree in _services(document, loader.path, loader, variables, 0).items():
            services[name] = _merge_service(services.get(name), tree, main)
            owners[name] = loader
        for config in Cursor(document, loader)["configs"].children():
            configs[config.key] = config
            if content := config["content"]:
                own = text_sections(config.key, content.text, loader, content.place("text"))
                sections += [replace(one, origin=INLINE_CONFIGS / config.key) for one in own]
    started: dict[bool, list[Section]] = {True: [], False: []}
    for name, tree in services.items():
        service = Cursor(tree, owners[name], ("services", name))
        started[not service["profiles"]] += _service_sections(service, configs)
    if not any(section.nodes for section in started[True]):
        return [*sections, *started[True], *started[False]]
    main.inactive += [
        as_text(tree) for tree in services.values() if as_mapping(tree).get("profiles")
    ]
    if any(section.nodes for section in started[False]):
        main.notes.append("Servers that belong to a Compose profile are not simulated.")
    return [*sections, *started[True]]


def _service_sections(service: Cursor, configs: Mapping[str, Cursor]) -> list[Section]:
    loader, inherited, unread = service.loader, [], []
    for item in service["env_file"].children() or [service["env_file"]]:
        target = item.text or item["path"].text
        if path := loader.file_below(target, loader.path):
            pairs = parse_env_file(loader.read(path), loader).items()
            entries = [Entry(key, value, ("environment",)) for key, value in pairs]
            inherited += placed(entries, Place(printable(path.name), "env"))
        elif target and item["required"].is_on(True):
            unread.append(printable(Path(target).name))
    for item in service["configs"].children():
        config = configs.get(item.text or item["source"].text)
        source = "" if config is None or config["content"] else config["file"].text or config.key
        if source and (is_configuration(source) or is_configuration(item["target"].text)):
            unread.append(printable(str(Path(source))))
    count = service["deploy.replicas"] or service["scale"]
    sections = container_sections(service.key, service, count, inherited)
    sections[0].unread += unread
    if sections[0].nodes:
        sections[0].volumes = list(compose_mounts(service, configs))
        grace = service["stop_grace_period"]
        sections[0].stop_keys += [] if grace else [("", COMPOSE_GRACE)]
        read_stop_keys(sections[0], grace, service["pre_stop"], service["stop_signal"])
    return sections


def _override_file(files: Sequence[tuple[Mapped, Loader]]) -> list[tuple[Mapped, Loader]]:
    """Return the override file that Compose applies by itself to a single main file."""
    main = files[0][1]
    if len(files) == 1 and (name := _MAIN_FILE.fullmatch(main.name)):
        for ending in ("yaml", "yml"):
            if path := main.file_below(f"{name[1]}.override.{ending}", main.path):
                main.notes.append(f"{path.name} was applied to {main.name}, as Compose does.")
                return [(_load(path, main, {}), Loader(path))]
    return []


def _load(path: Path, loader: Loader, variables: Mapping[str, str]) -> Mapped:
    try:
        documents = load_documents(loader.read(path), loader)
    except InvalidYaml as error:
        raise loader.refusal(f"line {error} of {printable(path.name)} is not valid YAML") from None
    document = documents[0] if documents else ""
    return as_mapping(_interpolated(document, variables, loader) if variables else document)


def _interpolated(tree: Tree, variables: Mapping[str, str], loader: Loader) -> Tree:
    if isinstance(tree, str):
        return interpolate(tree, variables, loader)
    if isinstance(tree, list):
        return [_interpolated(item, variables, loader) for item in tree]
    return {key: _interpolated(value, variables, loader) for key, value in tree.items()}


def _services(
    document: Mapped, path: Path, loader: Loader, variables: Mapping[str, str], depth: int
) -> Mapped:
    """Return the services of a document and of the files that it includes, without `extends`."""
    loader.count_item(depth)

    def other_file(target: str, key: str) -> tuple[Mapped, Path]:
        if (found := loader.file_below(target, path)) is None:
            raise loader.refusal(f"the file of an `{key}` is missing or outside its directory")
        return _load(found, loader, variables), found

    def resolve(name: str, within: Mapped, level: int) -> Tree:
        loader.count_item()
        service = _normalized(as_mapping(within.get(name)), variables)
        extends = service.pop("extends", "")
        if not extends:
            return service
        fields = as_mapping(extends) or {"service": extends}
        if file := "".join(scalars(fields.get("file"))):
            within = as_mapping(other_file(file, "extends")[0].get("services"))
        base = "".join(scalars(fields.get("service")))
        if base not in within or level > MAX_DEPTH:
            raise loader.refusal("a service extends itself or a service that does not exist")
        return _merge_service(resolve(base, within, level + 1), service, loader)

    services: Mapped = {}
    for item in Cursor(document, loader)["include"].children():
        for target in scalars(item["path"].tree or item.tree):
            services |= _services(*other_file(target, "include"), loader, variables, depth + 1)
    own = as_mapping(document.get("services", document))
    return services | {name: resolve(name, own, 0) for name in own}


def _normalized(service: Mapped, variables: Mapping[str, str]) -> Mapped:
    """Return a copy of a service in which the environment is a mapping."""
    environment = service.get("environment")
    if isinstance(environment, list):
        pairs = (item.partition("=") for item in scalars(environment))
        environment = {key: value for key, _, value in pairs}
    # A variable without a value takes its value from `.env`.
    filled = {
        key: value or variables.get(key, "") for key, value in as_mapping(environment).items()
    }
    return {**service, "environment": filled} if filled else dict(service)


def _merge_service(base: Tree | None, later: Tree, loader: Loader) -> Tree:
    """Merge two definitions of a service. Mounts and environment files add up."""
    old, new = as_mapping(base), dict(as_mapping(later))
    for key in ("volumes", "env_file"):
        if key in old and key in new and REPLACES + key not in new:
            both = (old[key], new[key])
            new[key] = [x for tree in both for x in (tree if isinstance(tree, list) else [tree])]
    return merge_trees(old, new, loader.inactive)
