"""Check the files for signs that contradict the cluster which was read from them.

A database's format decides the members and the kind of failover from the most reliable sign. It
then calls these functions, so that contrary signs in the same files are not discarded. Files that
disprove a premise are refused, because the simulation would describe another kind of cluster.
"""

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import combinations

from capray.addons.configs.cluster import NODES, Draft
from capray.addons.configs.entries import Entry
from capray.addons.configs.premise import TOPOLOGY
from capray.common.theme import join_names
from capray.errors import InputError

_HOST = re.compile(r"(?:\w+://)?(?P<host>\[[^\]]*\]|[^\s:;/]*)[: ]?(?P<port>\d*)")


def find_tools(draft: Draft, signs: Mapping[str, str], *values: str) -> list[str]:
    """Return the tools whose pattern in `signs` matches a container, a key or one of `values`."""
    words = list(values)
    for section in (*draft.sections, *draft.others):
        words.append(section.hints)
        words += [entry.key for entry in section.entries if entry.value]
    text = " ".join(words).lower()
    return [tool for tool, sign in signs.items() if re.search(sign, text)]


def report_failover_tools(draft: Draft, tools: Collection[str], follower: str) -> None:
    """Report the failover tools beside a cluster that is simulated without a failover.

    If there is no such tool, the keys in which only the followers differ no longer matter.
    """
    for tool in tools:
        draft.report(tool, reason=f"the files mention {tool}, which may promote a {follower}")
    if not tools:
        draft.ignore_replicas()


def check_member_list(
    draft: Draft, started: int, listed: int, source: str, premise: str = NODES
) -> None:
    """Settle a premise if the list of members in `source` has room for all `started` servers.

    A longer list is no contradiction, because other hosts may run the remaining members.
    """
    if 0 < listed < started:
        draft.guess(
            premise, f"{source} is right, although it has only {listed} of {started} servers"
        )
    elif listed:
        draft.settle(premise)


def check_cluster_names(draft: Draft, names: Iterable[str], key: str) -> None:
    """Raise InputError if the servers name different clusters, and report those that name none.

    `names` has each server's value of `key`, or "". A placeholder may stand for any name.
    """
    literal = {name for name in names if "$" not in name}
    if len(literal - {""}) > 1:
        raise _separate_clusters(f"the servers do not all have the same {key}")
    if len(literal) > 1:
        draft.report(key, reason=f"only some of the servers have a {key}")


def require_one_cluster(lists: Iterable[Iterable[str]], source: str) -> None:
    """Raise InputError if two servers' lists of members' addresses have no member in common."""
    members = {frozenset(map(_normalize_address, addresses)) for addresses in lists}
    literal = [one for one in members if one and "$" not in "".join(one)]
    if any(first.isdisjoint(second) for first, second in combinations(literal, 2)):
        raise _separate_clusters(f"two servers have no member of {source} in common")


def _separate_clusters(reason: str) -> InputError:
    return InputError(
        f"config: the files describe separate clusters, because {reason}. Pass the servers of only "
        "one cluster"
    )


def check_sources(draft: Draft, sources: Sequence[Entry], replicas: int) -> None:
    """Raise InputError unless the replicas name one source, and settle the topology if all do.

    `sources` has an entry for each place that names the address from which a replica replicates.
    Charts and operators need no such entry, because they always give all replicas one source.
    """
    literal = [entry for entry in sources if not re.search("[$,]", entry.value)]
    if len({_normalize_address(entry.value) for entry in literal}) > 1:
        files = join_names(list(dict.fromkeys(entry.file for entry in literal)))
        raise InputError(
            f"config: the servers in {files} replicate from more than one source, as in a chain or a "
            "ring. capray models only one source from which every replica replicates directly. If "
            "the addresses belong to one server, spell them alike"
        )
    is_managed = draft.servers and all(server.kind != "container" for server in draft.servers)
    if is_managed or len(literal) == len(sources) >= replicas:
        draft.settle(TOPOLOGY)
    elif 0 < len(literal) < replicas:
        clause = f"this is true of all {replicas} replicas, although the files give the source of only {len(literal)}"
        draft.guess(TOPOLOGY, clause)


def _normalize_address(address: str) -> str:
    """Return an address in a form that is equal for a host's short name and its full name.

    The port counts only for an IP address or `localhost`, which several servers often share.

    >>> [_normalize_address(text) for text in ("http://DB1.shop:2380", "127.0.0.1 6380")]
    ['db1', '127.0.0.1:6380']
    """
    match = _HOST.match(address.strip().lower())
    assert match is not None, "every part of the pattern is optional"
    if re.fullmatch(r"[\d.]+|\[.*|localhost|host\.docker\.internal", match["host"]):
        return f"{match['host']}:{match['port']}"
    return address if "$" in address else match["host"].partition(".")[0]
