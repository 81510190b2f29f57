"""Paste the lines that capray recommends into configuration files, as a user would.

Each block of recommended lines has a heading that says in which file, and where, it belongs. This
module follows the printed headings, whereas capray's own check follows the places behind them.
"""

import re
from pathlib import Path
from typing import Any

import yaml

from capray.addons.configs.advice import Settings
from capray.addons.configs.advice.placed_lines import format_change, group_lines, place_changes
from capray.addons.configs.cluster import ClusterConfig

HEADING = re.compile(
    r"(?P<file>\S+?)(?: \((?P<kind>\w+) (?P<name>\S+)\))?(?:, under (?P<path>[^,]+))?(?P<each>, and likewise .*)?"
)
# Some headings name a command or a tool instead of a file. Their lines go into these files.
OTHER_FILES = {
    "patronictl edit-config": "show-config.yml",
    "cqlsh": "schema.cql",
    "your driver (for Java, in application.conf)": "application.conf",
    "your failover tool": "my.cnf",
    "mysql, on one replica at a time": "replica.sql",
    "mysql, only on the current source (a failover must move this)": "source.sql",
    "mongosh on the primary": "reconfig.js",
}


def paste(folder: Path, blocks: dict[str, list[str]]) -> list[Path]:
    """Edit or create files in `folder`, and return all files in the order in which they apply."""
    files = sorted(folder.iterdir())
    for heading, lines in blocks.items():
        if heading == "once for the cluster":
            continue  # Kafka's command repeats a line of the files.
        text = "\n".join(lines) + "\n"
        if heading == "the connection string":
            heading, text = "uri.txt", f"mongodb://a,b,c/?{'&'.join(lines)}\n"
        if heading == "cqlsh":
            schema = (folder / "schema.cql").read_text()
            text = text.replace(
                "my_keyspace", re.findall(r"(?i)(\w+)\s+WITH replication", schema)[0]
            )
        if heading == "patronictl edit-config" and (folder / "patroni.yml") in files:
            current = yaml.safe_load((folder / "patroni.yml").read_text())["bootstrap"]["dcs"]
            text = yaml.safe_dump(_edit(current, [], text))
        match = HEADING.fullmatch(OTHER_FILES.get(heading, heading))
        assert match, heading
        path = folder / match["file"]
        if path.exists() and path.suffix in (".yml", ".yaml"):
            documents = list(yaml.safe_load_all(path.read_text()))
            for document in documents:
                named = document.get("kind"), document.get("metadata", {}).get("name")
                if match.group("kind", "name") in ((None, None), named) or "items" in document:
                    _edit(document, match["path"].split(".") if match["path"] else [], text)
            path.write_text(yaml.safe_dump_all(documents, sort_keys=False))
        else:
            path.write_text(f"{path.read_text()}\n{text}" if path.exists() else text)
            files += [] if path in files else [path]
    return files


def _edit(tree: Any, path: list[str], text: str) -> Any:
    """Add `text` to `tree` below `path`, and return the result.

    The text is merged as YAML. It is appended as lines if the target is a string or the text is not
    YAML, and as arguments if it consists of command-line flags.
    """
    if path:
        tree = {} if tree is None else tree
        key = int(path[0]) if isinstance(tree, list) else path[0]
        tree[key] = _edit(tree[key] if isinstance(tree, list) else tree.get(key), path[1:], text)
        return tree
    if text.startswith(("--", "-c ")):
        flags = text.split()
        return tree + flags if isinstance(tree, list) else " ".join([tree or "", *flags])
    added = text if text.startswith("[") or isinstance(tree, str) else yaml.safe_load(text)
    if isinstance(added, str):
        return f"{tree or ''}\n{text}"
    if isinstance(tree, list) and isinstance(added, dict):  # Compose lists NAME=VALUE.
        added = [f"{name}={value}" for name, value in added.items()]
    return _merge(tree, added)


def _merge(tree: Any, added: Any) -> Any:
    if isinstance(tree, dict) and isinstance(added, dict):
        tree.update({key: _merge(tree.get(key), value) for key, value in added.items()})
        return tree
    return tree + added if isinstance(tree, list) else added


def write_settings(config: ClusterConfig, settings: Settings) -> dict[str, list[str]]:
    """Return the lines that give a cluster these settings, under headings that say where they go.

    >>> place = Place("kafka.yaml", "mapping", ("spec", "kafka", "config"))
    >>> config = ClusterConfig(policy="kafka", nodes=3, homes={"server.properties": place})
    >>> write_settings(config, {"min_insync_replicas": "2"})
    {'kafka.yaml, under spec.kafka.config': ['min.insync.replicas: 2']}
    """
    changes = place_changes(config, settings)
    return group_lines(changes, [format_change(config.policy, change) for change in changes])
