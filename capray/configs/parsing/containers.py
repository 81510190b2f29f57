"""Split Compose files, Kubernetes manifests and Helm values into sections.

These files can describe several products, along with applications, exporters and consoles. A
service or resource that runs a database server gets a section that names the product and the number
of nodes. Other containers contribute only their client settings, such as connection strings.
"""

from __future__ import annotations

import re
from pathlib import PurePosixPath

from capray.configs.cluster import ASSUMED_NODES
from capray.configs.entries import Entry, Section, last_value, normalize
from capray.configs.parsing.embedded import (
    parse_client_code,
    parse_flags,
    parse_sentinel_directives,
)
from capray.configs.parsing.loader import Loader
from capray.configs.parsing.yaml_files import Tree, as_mapping, flatten, scalars
from capray.configs.products import PRODUCTS, product_by_keys, product_by_name, product_of_file

# A service or an image with one of these words in its name is a tool or a client, not a server.
_NOT_A_SERVER = re.compile(
    r"(?i)exporter|express|proxy|setup|admin|registry|pgpool|bouncer|commander|insight|console"
    r"|manager|backup|kafdrop|navigator|postgrest|etcdkeeper|reaper|mongos\b|benchmark|producer"
    r"|consumer|migrat|(?<![a-z])(?:ui|gui|web|init|connect|rest|cli|client|seed-data|app|api"
    r"|monitor|test(?:s|er)?|check(?:er)?|load(?:er)?|gen|job|create|topics?"
    r"|tools?|cat|ksql\w*)(?![a-z])"
)
_SERVER_PROGRAM = re.compile(
    r"(?:^|[\s/\"'])(etcd|patroni|mongod|mysqld|(?:redis|valkey)-(?:server|sentinel))(?=[\s\"']|$)"
)
_CLIENT_PROGRAM = re.compile(
    r"\b(?:haproxy|mongosh|mongos|mongo|redis-cli|cqlsh|psql|etcdctl|pg_dump|kafka-topics"
    r"|kafka-console-\w+|cub)(?:\.sh)?(?=\s|$)"
)
_STARTS_SERVER = re.compile(r"entrypoint|confluent/docker/run|server-start|pg_ctl|\bpostgres\b -")
_CONFIG_FILE = re.compile(r"[\w.-]+\.(?:conf|cfg|cnf|properties|ya?ml|env|js|cql)")
_COUNT_KEYS = ("replicas", "replicacount", "size", "members", "numberofinstances", "clustersize")
# A count of replicas is a count of servers only if all keys above it are in this list.
_COUNT_PARENTS = re.compile(
    r"spec|cluster|config|statefulset|instances|replsets|datacenters|\d+|broker|controller"
    r"|replica|readreplicas|sentinel"
)


def compose_sections(document: dict[str, Tree], loader: Loader) -> list[Section]:
    """Return the sections of the services in a Compose file."""
    sections = []
    for name, tree in as_mapping(document.get("services", document)).items():
        service = as_mapping(tree)
        replicas = as_mapping(service.get("deploy")).get("replicas", service.get("scale", "1"))
        own = _container_sections(name, service, _parse_count(replicas, loader), loader)
        mounts = scalars([service.get("volumes", ""), service.get("env_file", "")])
        files = [PurePosixPath(mount.partition(":")[0]).name for mount in mounts]
        if any(section.nodes for section in own):
            loader.unread += [file for file in files if _CONFIG_FILE.fullmatch(file)]
        sections += own
    inline = flatten(document.get("configs", ""), loader, ("configs",))
    return [*sections, Section([entry for entry in inline if "content" in entry.parents])]


def is_compose(document: dict[str, Tree]) -> bool:
    """Return whether a YAML document is a Compose file, including one in format version 1."""
    if "services" in document:
        services = as_mapping(document["services"]).values()
        keys = {"image", "build", "extends", "environment", "command"}
        return any(keys & as_mapping(service).keys() for service in services)
    images = [
        as_mapping(tree).get("image", as_mapping(tree).get("build")) for tree in document.values()
    ]
    return bool(images) and all(isinstance(image, str) for image in images)


def resource_sections(document: dict[str, Tree], loader: Loader) -> list[Section]:
    """Return the sections of a Kubernetes resource, of Helm values or of a product's own YAML.

    A Secret and a Service have no sections.
    """
    kind, spec = document.get("kind", ""), as_mapping(document.get("spec"))
    if kind in ("Secret", "Service"):
        return []
    pod = spec if kind == "Pod" else as_mapping(as_mapping(spec.get("template")).get("spec"))
    if isinstance(containers := pod.get("containers"), list):
        nodes = 0 if kind == "Job" else _parse_count(spec.get("replicas", "1"), loader)
        return [
            section
            for container in map(as_mapping, containers)
            for section in _container_sections(
                str(container.get("name", "")), container, nodes, loader
            )
        ]
    if kind == "KafkaTopic":
        spec = {
            "default.replication.factor": spec.get("replicas", ""),
            **as_mapping(spec.get("config")),
        }
        return [Section(list(flatten(spec, loader)), "kafka")]
    label = " ".join(scalars([document.get("apiVersion", ""), kind]))
    return _chart_sections(spec or document, product_by_name(label), loader)


def _chart_sections(values: dict[str, Tree], product: str, loader: Loader) -> list[Section]:
    """Return a section for the values, for each count of servers, and for each subchart."""
    sections: list[Section] = []
    own = dict(values)
    for key, tree in values.items():
        block, named = as_mapping(tree), product_by_name(key)
        is_chart = {*map(normalize, block)} & {*_COUNT_KEYS, "enabled", "architecture"}
        if named and is_chart and key != "sentinel" and not _NOT_A_SERVER.search(key):
            del own[key]
            if block.get("enabled") != "false":
                sections += _chart_sections(block, named, loader)
    entries = list(flatten(own, loader))
    images = [e for e in entries if e.parents == ("image",) or (e.key == "image" and not e.parents)]
    image = last_value(images, "image", "repository")
    if tag := last_value(images, "tag") or last_value(
        [e for e in entries if not e.parents], "version"
    ):
        image = f"{image}:{tag}"
    product = product or product_by_name(image) or product_of_file(loader.path.name, entries)
    chart = last_value(entries, "nameOverride", "fullnameOverride")
    product = product or product_by_name(chart)
    if not product and loader.path.name.startswith("values"):
        product = product_by_name(loader.path.resolve().parent.name)  # A chart's directory.
    sections.append(Section(entries, product, image=image))
    if own.get("architecture") == "standalone":
        return [*sections, Section([], product, 1, image=image)]
    for entry in entries:
        is_count = entry.names[0] in _COUNT_KEYS and entry.value.isdecimal()
        if is_count and all(_COUNT_PARENTS.fullmatch(key.lower()) for key in entry.parents):
            role = " ".join([entry.parent, *scalars(own.get("roles"))]).strip()
            nodes = _parse_count(entry.value, loader)
            sections.append(Section([], product, nodes, f"chart {role}", image))
    return sections


def _parse_count(tree: Tree, loader: Loader) -> int:
    if isinstance(tree, str) and re.fullmatch("[0-9]{1,4}", tree):
        return int(tree)
    loader.notes.append(f"A number of replicas is a placeholder, so {ASSUMED_NODES} is assumed.")
    return ASSUMED_NODES


def _container_sections(
    name: str, container: dict[str, Tree], nodes: int, loader: Loader
) -> list[Section]:
    """Return a section for the server that a container runs, if any, and one for client
    settings.
    """
    image = "".join(scalars(container.get("image", "")))
    words = scalars([container.get(key, "") for key in ("entrypoint", "command", "args")])
    command = " ".join(words).replace("\\\n", " ").replace("$$", "$")
    variables = container.get("environment", container.get("env", ""))
    environment = list(flatten(variables, loader, ("environment",)))
    scripts = [command, *scalars(variables), " ".join(scalars(container.get("healthcheck")))]
    client = Section([entry for script in scripts for entry in parse_client_code(script)])
    # The build directory and the mounted files reveal what an image of the user's own runs.
    files = re.findall(
        r"[\w.-]{1,60}\.(?:conf|cfg|ya?ml)\b", " ".join(scalars(container.get("volumes")))
    )
    build = " ".join([*scalars(container.get("build")), *([] if image else files)])
    product = _server_product(name, image, build, command, environment)
    if not product or not nodes:
        return [client]
    entries = [*environment, *parse_flags(command), *parse_sentinel_directives(command)]
    is_sentinel = "sentinel" in f"{name} {image} {build} {command}".lower()
    role = "sentinel" if is_sentinel else "arbiter" if "arbiter" in name else ""
    return [Section(entries, product, nodes, role, image), client]


def _server_product(name: str, image: str, build: str, command: str, variables: list[Entry]) -> str:
    """Return the product whose server a container runs, or "" for any other container."""
    if program := _SERVER_PROGRAM.search(command):
        return product_by_name(program[1])
    image_name = image.rpartition("/")[2].partition(":")[0]
    if _CLIENT_PROGRAM.search(command) and not _STARTS_SERVER.search(command):
        return ""
    by_keys, by_image = product_by_keys(variables), product_by_name(image_name)
    if _NOT_A_SERVER.search(image_name) and not by_keys:
        return ""
    if _NOT_A_SERVER.search(name) and not by_keys and (command or not by_image):
        return ""
    if by_keys and (not by_image or by_image in PRODUCTS[by_keys].manages):
        return by_keys
    is_custom = not image or "$" in image
    return by_image or (product_by_name(f"{name} {image} {build}") if is_custom else "")
