"""Find the ZooKeeper ensemble of a Kafka cluster, whose voters become dedicated controllers."""

import re
from collections.abc import Sequence

from capray.addons.configs.cluster import Draft
from capray.addons.configs.entries import Section
from capray.addons.configs.topology import count_listed, outside_server_pods
from capray.addons.databases.kafka.config_deployments import ZOOKEEPER_REPLICAS
from capray.addons.databases.zookeeper.config_format import count_voters

CONNECT = "zookeeper.connect"


def _containers(draft: Draft) -> list[Section]:
    own = [section for section in draft.others if section.product == "zookeeper" and section.nodes]
    return outside_server_pods(draft, own)


def count_zookeeper_servers(draft: Draft, brokers: int) -> int:
    """Return the number of ZooKeeper's voters, or 0 if they may run on the hosts of the `brokers`.

    Without containers, only the list in zookeeper.connect reveals the ensemble. A single address may
    be that of a load balancer, and two brokers get an external node anyway.
    """
    if containers := _containers(draft):
        return count_voters(draft, containers)
    if (replicas := draft.value(ZOOKEEPER_REPLICAS)).isdecimal():
        return int(replicas)
    listed = count_listed(draft.value(CONNECT))
    return listed if listed > 1 and brokers > 2 and listed != brokers else 0


def zookeeper_racks(draft: Draft, of_brokers: Sequence[str]) -> list[str]:
    """Return the rack of each ZooKeeper container if the names, such as `zk1-east`, reveal racks.

    ZooKeeper has no key for a rack. If every rack occurs in some name, a server whose name has no
    rack is a tie-breaker at a further site. Otherwise the result is empty.
    """
    names = [one.container.name for one in _containers(draft) for _ in range(one.nodes)]
    racks = []
    for name in names:
        matches = (r for r in of_brokers if re.search(rf"(?i)[-_.]{re.escape(r)}(?![a-z\d])", name))
        racks.append(next(matches, "another site"))
    has_words = not any(rack.isdecimal() for rack in of_brokers)  # A number may count the servers.
    return racks if has_words and set(of_brokers) <= set(racks) else []
