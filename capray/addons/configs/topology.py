"""Helpers with which the databases' formats count nodes and select one cluster."""

import re
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from pathlib import Path

from capray.addons.configs.cluster import NODES, Draft
from capray.addons.configs.entries import Entry, Section, normalize, printable

# Some tags start with the version of Scala, as in `2.13-2.8.1`.
_VERSION = re.compile(r":(?:2\.1\d-(?=\d+\.\d))?v?(\d{1,3}(?:\.\d{1,3}){0,2})\b")


def complete_plain(draft: Draft) -> None:
    """Set the number of nodes to the number of servers that the files start.

    This is the last step of reading a product that needs no step of its own.
    """
    draft.set_nodes(len(draft.servers))


def count_listed(text: str) -> int:
    """Return the number of hosts in a list such as `a:2380,b:2380`, or 0 for one placeholder."""
    items = [item for item in re.split(r"[,\s]+", text) if item]
    return 0 if len(items) == 1 and "$" in text else len(items)


def count_servers(draft: Draft, member_list: str) -> int:
    """Return the number of containers, or 0 if the only container has an unknown list of peers."""
    return 0 if len(draft.servers) == 1 and "$" in member_list else len(draft.servers)


def outside_server_pods(draft: Draft, sections: Iterable[Section]) -> list[Section]:
    """Return the sections whose containers do not share a pod with one of the draft's servers."""
    pods = {server.pod for server in draft.servers} - {""}
    return [section for section in sections if section.pod not in pods]


def image_version(draft: Draft) -> tuple[int, ...]:
    """Return the numbers in the tag of the servers' image, such as (8, 0, 39), or else ()."""
    for section in reversed(draft.sections):
        if version := parse_version(section.image.rpartition("/")[2]):
            return version
    return ()


def parse_version(image: str) -> tuple[int, ...]:
    """Return the numbers after the colon in a text such as `mysql:8.0.39-debian`, or else ()."""
    tag = _VERSION.search(image)
    return tuple(map(int, tag[1].split("."))) if tag else ()


def has_exact_tag(draft: Draft) -> bool:
    """Return whether the user's files give every known image the same tag of three numbers.

    A tag such as 8.4 or `latest` moves, and the tag of any other image need not name a release.
    """
    images = [section for section in draft.sections if section.image]
    tags = [_VERSION.search(section.image.rpartition("/")[2]) for section in images]
    versions = {tag[1] if tag else "" for tag in tags}
    is_exact = len(versions) == 1 and min(versions).count(".") == 2
    return is_exact and not any(one.has_own_image or one.has_default_tag for one in images)


def has_stated_size(draft: Draft) -> bool:
    """Return whether keys such as `replicas` give the number of all servers.

    It is only an inference that several containers or workloads belong to one cluster.
    """
    services = [section for section in draft.sections if section.nodes]
    is_one = len(services) == 1 or not any(one.kind == "container" for one in services)
    return bool(services) and is_one and all(one.has_stated_size for one in services)


def keep_largest_cluster(draft: Draft, noun: str = "clusters") -> None:
    """Drop the sections of all clusters but the largest, so that their settings are not mixed."""
    sizes: Counter[str] = Counter()
    for section in draft.sections:
        if section.cluster:
            sizes[section.cluster] += section.nodes
    if len(sizes) > 1:
        largest = max(sizes, key=lambda name: sizes[name])
        draft.sections = [s for s in draft.sections if s.cluster in ("", largest)]
        which = "first" if len(set(sizes.values())) == 1 else "largest"
        draft.notes.append(f"The files describe several {noun}, and only the {which} is simulated.")
        report_other_clusters(draft, noun)


def report_other_clusters(draft: Draft, noun: str) -> None:
    """Leave the answer unconfirmed, because a cluster that is not simulated may be weaker."""
    reason = f"the other {noun} in the files need runs of their own"
    draft.report("other-clusters", reason=reason)


def separate_unlinked_servers(draft: Draft, link: str) -> None:
    """Keep only the first container's server unless something links the containers.

    `link` is a pattern for the containers' hints and the keys that suggest replication. Servers
    that mount files which were not read may be linked by those files.
    """
    servers = [section for section in draft.sections if section.nodes]
    if len(draft.servers) < 2 or any(section.kind != "container" for section in servers):
        return
    hints = [section.hints for section in (*draft.sections, *draft.others)]
    if re.search(link, " ".join([*hints, *(e.key.lower() for e in draft.entries if e.value)])):
        return
    if any(section.unread for section in servers):
        draft.guess(NODES, f"the {len(draft.servers)} servers form one cluster")
    elif not draft.nodes:
        draft.guess(NODES, "the other servers are independent, since nothing makes them replicate")
        servers[0].nodes = 1
        draft.sections = [s for s in draft.sections if not s.nodes or s is servers[0]]


def is_referred_to(server: Section, others: Iterable[Section]) -> bool:
    """Return whether a key or a command in one of the `others` has a container's name as a host."""
    host = re.compile(rf"(?i)(?<![\w-]){re.escape(server.container.name)}(?![\w-])")
    return any(
        host.search(text)
        for other in others
        if other is not server
        for text in (other.container.command, *(entry.value for entry in other.entries))
    )


def drop_container(draft: Draft, server: Section, reason: str) -> None:
    """Leave out a container that is no member of the cluster, and give the `reason` in a note."""
    draft.sections = [section for section in draft.sections if section is not server]
    draft.others.append(replace(server, nodes=0))
    draft.notes.append(describe_uncounted_container(server.container.name, reason))


def describe_uncounted_container(name: str, reason: str) -> str:
    """Return the note on a container that looks like a server but is no member of the cluster."""
    return f"The container {printable(name)} is not counted as a node, because {reason}."


def unconfigured_servers(draft: Draft, link: str) -> list[Section]:
    """Return the single containers of a known image that nothing configures for replication.

    `link` is a pattern as in `separate_unlinked_servers`, but names do not count here.
    """
    found = []
    for section in draft.sections:
        if section.kind == "container" and section.nodes == 1 and not section.pod:
            words = " ".join([section.container.command, *(e.key for e in section.entries)])
            if not (section.has_own_image or section.unread or re.search(link, words.lower())):
                found.append(section)
    return found


def keep_weakest(draft: Draft, key: str, order: Sequence[str]) -> None:
    """Keep only the weakest value of a client's key, because each client has its own value.

    `order` lists the values from the weakest. Within one section, the last value applies.
    """
    values = [draft.value(key, section=section).lower() for section in draft.sections]
    ranks = [order.index(value) if value in order else -1 for value in values]
    given = {rank for rank, value in zip(ranks, values) if value}
    if len(given) > 1:
        draft.notes.append(f"The clients have several values of {key}, and the weakest is used.")
        for section, rank in zip(draft.sections, ranks):
            if rank != min(given):
                drop_entries([section], lambda entry: normalize(key) in entry.names)


def drop_entries(sections: Sequence[Section], is_dropped: Callable[[Entry], object]) -> None:
    """Remove the entries for which `is_dropped` is true."""
    for section in sections:
        section.entries = [entry for entry in section.entries if not is_dropped(entry)]


def file_name(section: Section) -> str:
    """Return the name of a section's file, which is its key if a ConfigMap holds the file."""
    for entry in section.entries:
        if entry.place and entry.place.form == "text" and entry.place.path:
            return entry.place.path[-1]
    return section.path.name if section.path else ""


def mounted_files(draft: Draft, server: Section) -> list[Section]:
    """Return the given files that a container mounts, by their path or else by a unique name."""
    files = [(s, s.path) for s in draft.sections if s.kind == "file" and s.path and server.unread]
    paths = [(file, path.resolve()) for file, path in files]
    folder = server.path.parent if server.path else Path()
    own: list[Section] = []
    for mount in [(folder / source).resolve() for source in server.unread]:
        exact = [file for file, path in paths if path.is_relative_to(mount)]
        named = [file for file, path in paths if path.name == mount.name]
        own += exact or (named if len(named) == 1 else [])
    return [file for file in own if file not in server.unopened]


def container_entries(draft: Draft, server: Section) -> list[Entry]:
    """Return the entries of the given files that a container mounts, and then its own entries."""
    return [entry for one in (*mounted_files(draft, server), server) for entry in one.entries]


def drop_variable(draft: Draft, server: Section, entry: Entry) -> None:
    """Remove a variable from its server, and from the ConfigMap or the file that provides it."""
    for section in draft.sections:
        if section is server or section.kind == "file":
            section.entries = [
                other
                for other in section.entries
                if (other.key, other.place) != (entry.key, entry.place)
            ]
