"""The output of every configuration parser: entries (a key and its value), grouped in sections."""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from pathlib import Path, PurePosixPath
from typing import Literal, NamedTuple

import msgspec

UNRESOLVED = "$UNRESOLVED"  # This replaces a template expression such as `{{ ttl }}`.
_DEFAULTED = re.compile(r"\$\{\w{1,100}:?[-=]([^${}\n]{0,500})\}")
_EXPRESSION = re.compile(r"\{\{[^{}\n]{0,500}\}\}|<%=[^<\n]{0,500}%>")
_STATEMENT = re.compile(r"\{%[^{\n]{0,500}%\}|\{#[^{\n]{0,500}#\}|<%[^<\n]{0,500}%>")
_ONLY_EXPRESSIONS = re.compile(rf"(?m)^[ \t]*(?:{re.escape(UNRESOLVED)}[ \t]*)+$")
_SECRET = re.compile(r"(?i)pass|pwd|secret|token|credential|auth|cert|private|jaas|keyfile|\.key")

DEFAULT_OF = "default of"  # The beginning of `Entry.file` for a value that no file sets.


class Place(msgspec.Struct, frozen=True):
    """Where a key stands in a file that was read, or where a missing key would go.

    Attributes:
        file: The name of the file, without its directory.
        form: How the file holds the key. `lines` is the product's own syntax in a file of its own,
            `mapping` is `key: value` in YAML, `text` and `list` are lines of the product's syntax
            in a YAML string or list, `env` and `flags` are a container's variables and command, and
            `running` is the output of a running server.
        path: The YAML keys from the root of the document to the parent of the key, with list
            indexes as digits. In an option file, the path is the option group.
        key: The key as the file spells it. In a place for any key of the form `env`, it is the
            prefix of the variables.
        resource: The kind of the Kubernetes resource, if the document is one.
        values: The YAML to write for each of capray's values, if the key does not take the
            product's own spelling.
        name: The name of the Kubernetes resource, if the document is one.
    """

    file: str
    form: str
    path: tuple[str, ...] = ()
    key: str = ""
    resource: str = ""
    values: dict[str, str] = {}
    name: str = ""


class Entry(NamedTuple):
    """One key of a file with its value. The value may be a secret and must never be shown.

    Attributes:
        key: The key as the file spells it.
        value: The text of the value, without quotes.
        parents: The keys or the `[heading]` under which the key stands, from the outermost.
        file: The name of the file, without its directory. For a default of an operator or a chart,
            it says whose default the value is.
        place: Where the key stands. A default has no place.
        prefix: The length of a prefix of the key, such as an image puts before its variables.
    """

    key: str
    value: str
    parents: tuple[str, ...] = ()
    file: str = ""
    place: Place | None = None
    prefix: int = 0

    @property
    def names(self) -> tuple[str, str]:
        """The normalized key, with and without its prefix."""
        return normalize(self.key), normalize(self.key[self.prefix :])

    @property
    def parent(self) -> str:
        """The normalized key directly above this key, or "" at the top level."""
        return normalize(self.parents[-1]) if self.parents else ""


class Container(NamedTuple):
    """What any container runs, even if it is no server of a known product. It may hold secrets.

    Attributes:
        name: The name of the Compose service, or of the container in its pod.
        image: The container image, or "" if the service only has a build directory.
        command: The entry point with its arguments.
        variables: The variables of the environment.
        mounts: The paths inside the container at which files or volumes are mounted.
        replicas: The number of such containers that keep running.
    """

    name: str = ""
    image: str = ""
    command: str = ""
    variables: Sequence[Entry] = ()
    mounts: Sequence[str] = ()
    replicas: int = 0


class Mount(NamedTuple):
    """A file or a directory that a container mounts.

    Attributes:
        source: The absolute path on the host, or the `Section.origin` of a file inside YAML.
        target: The path inside the container.
        text: The content of a file inside YAML, which may hold secrets.
    """

    source: Path
    target: PurePosixPath
    text: str = ""


@dataclass
class Section:
    """The entries of one file, one Compose service or one Kubernetes resource.

    Attributes:
        entries: The entries in the order in which they apply.
        product: The name of the policy that the entries belong to, or "" if that is unknown.
        nodes: The number of servers that the section starts. A plain file starts none.
        role: Words that reveal the role of those servers, such as the name of the service. For a
            container, the command follows after a `|`.
        image: The container image, if there is one.
        kind: What the section comes from: `file`, `running` (the output of a server), `variables`
            (YAML that is not the product's own), `code`, `unit` (of systemd), `container`, or an
            operator or a chart.
        cluster: A name that tells this section's cluster from others in the same files.
        homes: Where a missing key would go, as in `ClusterConfig.homes`.
        hints: The lower-case name, command, variables and mounts of a container.
        is_guessed: Whether only a name suggests that the container runs a server.
        refused: The name of the product, if the section belongs to one that is not modelled.
        unread: The paths of the configuration files that the servers use but the section lacks.
        unsafe: Keys of an operator or a chart that are not modelled and can cause lost writes.
        guesses: Clauses on what the parser had to guess about the servers' effective settings.
        notes: Remarks on the section, as sentences.
        inactive: Texts from the files whose keys the parser has understood to have no effect.
        path: The file that the user named and from which the section comes.
        pod: A name that the containers of one Kubernetes pod share.
        stop_keys: The key and the value of each grace period, and the key of each hook that runs
            before a stop. A platform's default grace period has no key.
        stop_commands: The key and the command of each of those hooks, which must never be shown.
        mounts: The paths inside a container at which files or volumes are mounted.
        has_own_image: Whether the user builds the container's image, or its publisher is unknown.
        implied_settings: The policy's settings that stand for a script of a chart.
        switches_over: Whether the deployment moves the leadership before it restarts the leader.
        container: The container that the section comes from, which is empty for other sections.
        is_only_named: Whether nothing but the service's own name suggests the section's product.
        origin: For a part of a ConfigMap, the path `ConfigMap/NAME/KEY`, which has no KEY for the
            variables. For an inline file of Compose, the path is `configs/NAME`.
        volumes: The mounts of a server's container whose sources are known.
        used_keys: The paths `ConfigMap/NAME/KEY` of the keys that a container's pod uses.
        unopened: The sections of the given files that a server mounts but does not read.
        lifetime: For statements in a script, whether they are known to outlast a restart, or are
            `deferred` until one.
        runs_scripts: Whether the container's image is unknown, or the files give it scripts.
        has_stated_size: Whether a key such as `replicas` gives `nodes`, and not a default.
        has_default_tag: Whether the tag in `image` is a chart's default.
        script: The text of a script, a unit or an environment file, without its comments. It may
            hold secrets.
    """

    entries: list[Entry] = field(default_factory=list)
    product: str = ""
    nodes: int = 0
    role: str = ""
    image: str = ""
    kind: str = ""
    cluster: str = ""
    homes: dict[str, Place] = field(default_factory=dict)
    hints: str = ""
    is_guessed: bool = False
    refused: str = ""
    unread: list[str] = field(default_factory=list)
    unsafe: list[str] = field(default_factory=list)
    guesses: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    inactive: list[str] = field(default_factory=list)
    path: Path | None = None
    pod: str = ""
    stop_keys: list[tuple[str, str]] = field(default_factory=list)
    switches_over: bool = False
    mounts: list[str] = field(default_factory=list)
    has_own_image: bool = False
    implied_settings: dict[str, object] = field(default_factory=dict)
    stop_commands: list[tuple[str, str]] = field(default_factory=list)
    container: Container = field(default_factory=Container)
    is_only_named: bool = False
    origin: Path | None = None
    volumes: list[Mount] = field(default_factory=list)
    used_keys: set[Path] = field(default_factory=set)
    unopened: list[Section] = field(default_factory=list)
    lifetime: Literal["unknown", "transient", "persistent", "deferred"] = "unknown"
    runs_scripts: bool = False
    has_stated_size: bool = False
    has_default_tag: bool = False
    script: str = ""


@lru_cache(maxsize=4096)
def normalize(name: str) -> str:
    """Reduce a key to lower-case letters and digits, so that `tickTime` equals `TICK_TIME`."""
    return re.sub("[^a-z0-9]", "", name.lower())


def fold_case_and_dashes(name: str) -> str:
    """Return a key in lower case and with `_` for each `-`, as in `sync_binlog`."""
    return name.lower().replace("-", "_")


def last_entry(entries: Iterable[Entry], *keys: str) -> Entry | None:
    """Return the last entry that has a value and any of `keys` in any spelling."""
    wanted = set(map(normalize, keys))
    found = [entry for entry in entries if entry.value and wanted.intersection(entry.names)]
    return found[-1] if found else None


def last_value(entries: Iterable[Entry], *keys: str) -> str:
    """Return the last non-empty value of any of `keys` in any spelling, or "" if there is none."""
    entry = last_entry(entries, *keys)
    return entry.value if entry else ""


def placed(entries: Iterable[Entry], place: Place) -> list[Entry]:
    """Return the entries with a file and a place. An entry from an included file keeps its file."""
    located = []
    for entry in entries:
        file = entry.file or place.file
        is_group = place.form == "lines" and len(entry.parents) == 1
        path = entry.parents if is_group else place.path
        own = msgspec.structs.replace(place, file=file, path=path, key=entry.key)
        located.append(entry._replace(file=file, place=entry.place or own))
    return located


def as_running(entries: Iterable[Entry]) -> list[Entry]:
    """Return the entries as the state of a running cluster, which editing their file leaves as is."""
    return [entry._replace(place=Place(entry.file, "running", key=entry.key)) for entry in entries]


def defaults(owner: str, values: Mapping[str, object]) -> list[Entry]:
    """Return entries for the values that an operator or a chart sets unless the user does."""
    return [Entry(key, str(value), file=f"{DEFAULT_OF} {owner}") for key, value in values.items()]


def printable(name: str) -> str:
    """Return the name of a file or a resource without characters that a terminal would obey."""
    return "".join(character if character.isprintable() else "?" for character in name[:200])


def apply_placeholder_defaults(text: str) -> str:
    """Replace `${NAME:-3}` with `3`. The process environment is never consulted."""
    for _ in range(3):  # A default may itself be a placeholder with a default.
        text = _DEFAULTED.sub(r"\1", text)
    return text


def blank_out_templates(text: str) -> str:
    """Make a Jinja, Go or ERB template parsable, and keep its line numbers.

    Expressions become `UNRESOLVED`. Control statements are removed, so all branches are read.
    """
    return _ONLY_EXPRESSIONS.sub("", _STATEMENT.sub("", _EXPRESSION.sub(UNRESOLVED, text)))


def unquote(text: str) -> str:
    """Remove surrounding white space and one pair of matching quotes."""
    text = text.strip()
    return text[1:-1] if len(text) > 1 and text[0] == text[-1] and text[0] in "'\"" else text


def is_secret_key(key: str) -> bool:
    """Return whether the name of a key suggests that everything below the key is a secret."""
    return bool(_SECRET.search(key))
