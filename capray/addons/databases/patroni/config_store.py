"""Find Patroni's consensus store in a user's files, and give the store's members their nodes.

The model has only etcd, whose rules stand in for those of any other store.
"""

import re
from collections.abc import Iterable, Sequence

from capray.addons.configs.cluster import Draft
from capray.addons.configs.contradictions import require_one_cluster
from capray.addons.configs.entries import Container, Entry, Section, last_value, normalize
from capray.addons.configs.premise import COORDINATION
from capray.addons.configs.topology import outside_server_pods
from capray.addons.databases.zookeeper.config_format import count_voters
from capray.common.theme import format_count
from capray.errors import duration_us
from capray.policies.common.render_config_files import format_value
from capray.replica import SECOND

ETCD, CONSUL, ZOOKEEPER, RAFT = "etcd", "Consul", "ZooKeeper", "Raft"
_STORES = {  # The store that each of Patroni's sections selects.
    "etcd": ETCD,
    "etcd3": ETCD,
    "consul": CONSUL,
    "zookeeper": ZOOKEEPER,
    "exhibitor": ZOOKEEPER,
    "raft": RAFT,
}
_STORE_KEYS = r"(?:etcd3?|zookeeper)(?:hosts?|url)\d*$"
_RAFT_KEYS = "raft(?:selfaddr|partneraddrs)"
_MAX_SESSION_S = 40  # 20 ticks of 2 s (getMaxSessionTimeout in ZooKeeperServer)
_CONSUL_IMAGE = re.compile(r"(?:^|/)consul(?:-server|-enterprise)?(?:[:@]|$)")
_CONSUL_SERVER = re.compile(
    r"""(?<!\S)--?(?:server|dev|bootstrap|bootstrap-expect)(?![\w-]|=false)|"server" *: *true"""
)
_EXPECTED = re.compile(r"""bootstrap[-_]expect["=: ]+(\d{1,2})\b""", re.IGNORECASE)


def place_store(draft: Draft, servers: int, is_operated: bool) -> None:
    """Set the nodes. The store's own containers get the nodes after the PostgreSQL `servers`.

    A store that does not fail with the database's nodes is simulated by one external member, which
    never fails. That applies to the Kubernetes API, and to two servers whose files have no store,
    because an etcd of two survives no failure.
    """
    words = _section_names(draft)
    if is_operated or "kubernetes" in words or draft.value("DCS_ENABLE_KUBERNETES_API"):
        draft.set_nodes(servers)
        draft.settle(COORDINATION)
        if draft.is_set("etcd"):
            _add_members(draft, ETCD, ())
        elif draft.nodes > 1:
            _add_external_member(draft)
            draft.notes.append("The Kubernetes API is simulated by an etcd on one further node.")
        return
    named = list(dict.fromkeys(store for word, store in _STORES.items() if word in words))
    for word in words.intersection(_STORES):
        if _STORES[word] != ETCD:
            draft.report(word, is_unsafe=False)
    store, members = _find_store(draft, named)
    if store != ETCD:
        draft.nearest = f"{store} is simulated by etcd's rules for quorums, leases and watches"
    if store == ZOOKEEPER:
        _note_session_limit(draft)
    if store == RAFT:
        _place_raft(draft, servers)
        return
    draft.set_nodes(servers)
    if members or draft.is_set("etcd"):
        _add_members(draft, store, range(draft.nodes, draft.nodes + members))
        if len(_find_addresses(draft.entries, _STORE_KEYS)) == members:
            draft.settle(COORDINATION)
    elif draft.nodes > 1:
        _assume_place(draft, store)


def describe_store(draft: Draft) -> str:
    """Return a clause on the nodes that the consensus store's members have in the simulation."""
    if draft.external_nodes:
        return "the consensus store has several members on other hosts, and is never unavailable"
    if members := draft.setting("etcd"):
        return f"the consensus store has a member on each of the nodes {format_value(members)}"
    return "every node runs a member of the consensus store"


def _note_session_limit(draft: Draft) -> None:
    """Say that ZooKeeper may grant a shorter session than the ttl for which Patroni asks."""
    given = {**draft.settings, **draft.overrides}
    ttl = str(given.get("ttl_us", given.get("ttl", 0)))
    if duration_us(int(ttl) if ttl.isdecimal() else ttl, "ttl") > _MAX_SESSION_S * SECOND:
        draft.notes.append(
            f"ZooKeeper limits ttl to its maxSessionTimeout, which is {_MAX_SESSION_S} s by "
            "default, so the real leader lock may expire sooner than the simulated one."
        )


def _section_names(draft: Draft) -> set[str]:
    """Return the top-level sections that the files set, also by Patroni's or Spilo's variables."""
    entries = [entry for entry in draft.entries if entry.value]
    words = {(*entry.parents, entry.key)[0] for entry in entries}
    words |= {e.key.lower().split("_")[1] for e in entries if e.prefix}
    variables = (re.fullmatch(r"([A-Z3]+)_(?:HOSTS?|URL)", entry.key) for entry in entries)
    return words | {variable[1].lower() for variable in variables if variable}


def _find_store(draft: Draft, named: Sequence[str]) -> tuple[str, int]:
    """Return the store and its number of members, which is 0 if no container runs the store.

    If the files do not say which store Patroni uses, any store's containers count.
    """
    for store in named or (ETCD, CONSUL, ZOOKEEPER):
        if members := _count_members(draft, store):
            if store != ETCD and not named:
                draft.guess(COORDINATION, f"Patroni uses the {store} servers in the files")
            return store, members
    return next(iter(named), ETCD), 0


def _count_members(draft: Draft, store: str) -> int:
    if store == CONSUL:
        return _count_consul_servers(draft)
    own = [section for section in draft.others if section.product == store.lower()]
    containers = [section for section in outside_server_pods(draft, own) if section.nodes]
    if store == ZOOKEEPER and containers:
        return count_voters(draft, containers)
    return sum(section.nodes for section in containers)


def _consul_agents(sections: Sequence[Section]) -> list[Container]:
    """Return the containers that run a Consul agent, as a server or as a client."""
    agents = []
    for container in (section.container for section in sections if not section.nodes):
        # The image passes `agent` or a flag to Consul, and runs any other command as it is.
        has_usual_command = re.match(r"agent\b|-|$", container.command)
        is_image = _CONSUL_IMAGE.search(container.image) and has_usual_command
        runs_agent = re.search(r"(?:consul|entrypoint\.sh) +agent\b", container.command)
        is_consul = "consul" in f"{container.image} {container.command}"
        if container.replicas and (is_image or (runs_agent and is_consul)):
            agents.append(container)
    return agents


def _consul_options(agent: Container) -> str:
    return " ".join([agent.command, *(f"{one.key}={one.value}" for one in agent.variables)])


def _is_consul_server(agent: Container) -> bool | None:
    """Return whether an agent is a server, or None if a file that was not read decides that."""
    if _CONSUL_SERVER.search(_consul_options(agent)):
        return True
    if not agent.command:  # The official image runs `agent -dev`, and Bitnami's runs a server.
        return last_value(agent.variables, "CONSUL_AGENT_MODE") != "client"
    has_file = "-config-" in agent.command or any("conf" in path for path in agent.mounts)
    return None if has_file else False


def _count_consul_servers(draft: Draft) -> int:
    """Count Consul's servers, including those on other hosts for which bootstrap-expect waits."""
    agents = _consul_agents(outside_server_pods(draft, draft.sections))
    roles = [(agent, _is_consul_server(agent)) for agent in agents]
    servers = [agent for agent, is_server in roles if is_server]
    if unknown := [agent for agent, is_server in roles if is_server is None]:
        draft.guess(COORDINATION, "Consul's agents with a configuration file have the usual roles")
    if any(is_server is False for _, is_server in roles):
        draft.notes.append("Consul's client agents are not simulated.")
    expected = [int(n) for agent in servers for n in _EXPECTED.findall(_consul_options(agent))]
    return max([sum(agent.replicas for agent in servers or unknown), *expected])


def _find_addresses(entries: Sequence[Entry], keys: str) -> set[str]:
    """Return the addresses in the keys that match a pattern, or none if one is a placeholder."""
    addresses: set[str] = set()
    for entry in entries:
        if re.search(keys, normalize("".join((*entry.parents, entry.key)))):
            addresses.update(re.findall(r"[^\s,'\"\[\]]+", entry.value))
    return set() if any("$" in address for address in addresses) else addresses


def _place_raft(draft: Draft, servers: int) -> None:
    """Run a member of Patroni's own Raft on each server, and on a node for each further address.

    Raises InputError for separate clusters, because a server joins only its partners (dcs/raft.py).
    """
    own = [one for one in draft.sections if _find_addresses(one.entries, "raftselfaddr")]
    shared = [entry for one in draft.sections if one not in own for entry in one.entries]
    lists = (_find_addresses([*one.entries, *shared], _RAFT_KEYS) for one in own if not one.unread)
    require_one_cluster(lists, "their Raft clusters")
    members = len(_find_addresses(draft.entries, _RAFT_KEYS))
    draft.set_nodes(servers or members)
    if members not in (0, draft.nodes) or draft.is_set("etcd"):
        _add_members(draft, RAFT, range(members))
    if members == draft.nodes:
        draft.settle(COORDINATION)


def _assume_place(draft: Draft, store: str) -> None:
    """Place a store that has no containers of its own."""
    draft.guess(COORDINATION)
    agents = _consul_agents(draft.sections) if store == CONSUL else []
    has_only_clients = agents and all(_is_consul_server(agent) is False for agent in agents)
    if has_only_clients or draft.nodes == 2:
        _add_external_member(draft)


def _add_members(draft: Draft, store: str, nodes: Iterable[int]) -> None:
    """Run the store's members on `nodes`, or on the nodes that the user gives."""
    servers = draft.nodes
    members = draft.add_coordinators("etcd", nodes)
    if draft.coordinators:
        _use_nodes(draft, servers, members)
        noun = f"{store} {'member' if store in (ETCD, RAFT) else 'server'}"
        draft.composition = (
            f"{format_count(servers, 'server')} and {format_count(len(members), noun)}"
        )
    else:
        draft.settings["etcd"] = members


def _add_external_member(draft: Draft) -> None:
    servers = draft.nodes
    _use_nodes(draft, servers, [draft.add_external_node()])


def _use_nodes(draft: Draft, servers: int, members: Sequence[int]) -> None:
    draft.settings["standbys"] = list(range(1, servers))
    draft.settings["etcd"] = list(members)
