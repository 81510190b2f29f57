"""Leave the answer unconfirmed if the files contradict the cluster that was read from them.

A database's format decides the members and the kind of failover from the most reliable sign. It
then calls these functions, so that contrary signs in the same files are not discarded.
"""

import re
from collections.abc import Collection, Hashable, Iterable, Mapping

from capray.addons.configs.cluster import Draft
from capray.addons.configs.entries import printable
from capray.addons.configs.topology import is_referred_to
from capray.common.theme import join_names

MEMBER_LIST = "member-list"  # The name with which the user accepts a doubtful list of members.
SERVER_COUNT = "server-count"  # The same for a number of servers that rests on a guess.
COORDINATION = "coordination-service"  # The same for a doubtful place of etcd, Consul or ZooKeeper.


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


def report_tools_beside_one_server(draft: Draft, count: int, signs: Mapping[str, str]) -> None:
    """Report a failover tool beside a single container, whose replicas may run on other hosts.

    `count` is the number of servers in the files. Call this function before `Draft.set_nodes`.
    """
    if count == 1 and not draft.nodes and any(one.kind == "container" for one in draft.servers):
        for tool in find_tools(draft, signs):
            draft.report(tool, reason=f"the files mention {tool}, but start only one server")


def report_unlisted_servers(draft: Draft, started: int, listed: int, source: str) -> None:
    """Report that the files start more servers than the list of members in `source` has.

    A longer list is no contradiction, because other hosts may run the remaining members. Call this
    function before `Draft.set_nodes`, because a number of nodes from the user settles the question.
    """
    draft.has_member_list |= listed >= len(draft.servers)
    if 0 < listed < started and not draft.nodes:
        reason = f"the files start {started} servers, but {source} has only {listed}"
        draft.report(MEMBER_LIST, reason=reason)


def report_guessed_count(draft: Draft) -> None:
    """Report a number of servers that rests on a guess and that no list of members confirms."""
    if draft.has_member_list or MEMBER_LIST in draft.unsafe:
        return
    services = [section for section in draft.sections if section.nodes]
    certain = [service for service in services if not service.may_be_idle]
    names = [
        printable(service.container.name)
        for service in services
        if service.may_be_idle and not is_referred_to(service, certain)
    ]
    if names and len(services) > 1:  # Without its only service, there would be no cluster to test.
        who = "containers {} run" if len(names) > 1 else "container {} runs"
        doubt = f"capray cannot tell whether the {who.format(join_names(names))} a server"
    elif any(server.has_assumed_count for server in draft.servers):
        doubt = "the number of replicas is a placeholder"
    else:
        return
    draft.report(SERVER_COUNT, reason=f"{doubt} (give the number of nodes with --nodes)")


def report_unplaced_service(draft: Draft, service: str, members: int, setting: str) -> None:
    """Report that a coordination service's own servers are simulated on the database's nodes.

    `setting` is the setting with which the user can place those servers.
    """
    reason = (
        f"the files give {service} {members} {'server' if members == 1 else 'servers'}, but not "
        f"their place among {draft.nodes} nodes (pass every server's container without --nodes, "
        f"or use --set {setting}=NODES)"
    )
    draft.report(COORDINATION, reason=reason)


def report_different_names(draft: Draft, names: Iterable[str], key: str) -> None:
    """Report that the servers give their cluster different names, so that they cannot join it.

    `names` has each server's value of `key`. A placeholder may stand for any name.
    """
    if len({name for name in names if "$" not in name}) > 1:
        draft.report(MEMBER_LIST, reason=f"the servers do not all have the same {key}")


def report_different_lists(draft: Draft, lists: Collection[Hashable], source: str) -> None:
    """Report that the servers' lists of members differ, unless the user gave a number of nodes."""
    if len(set(lists)) > 1 and not draft.nodes:
        draft.report(MEMBER_LIST, reason=f"the servers disagree on {source}")
