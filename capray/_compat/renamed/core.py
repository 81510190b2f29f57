"""Renamed definitions of the simulation and the layers below it."""

RENAMED: dict[str, dict[str, str]] = {
    "capray.engines.actors.channels": {"Sockets": "UnixSockets"},
    "capray.engines.interactive_cluster": {"InProcess": "ByHand"},
    "capray.engines.trial_jobs": {"judged": "apply_then"},
    "capray.errors": {"told": "error_text"},
    "capray.policies.common.sql_driver": {"Asked": "PendingQuery", "Pools": "Pool"},
    "capray.policies.redis.sentinel": {"Known": "Sentinel"},
    "capray.policies.zookeeper.replica": {"QuorumPeer": "ZooKeeper"},
    "capray.record.importers.jepsen_events": {"told": "request_and_answer"},
    "capray.record.record": {"Leavings": "NodeRecord"},
    "capray.replica.random_streams": {"later": "advanced"},
    "capray.simulation.net.active_fault": {"World": "ActiveFault"},
    "capray.simulation.net.lane": {"later": "arriving"},
    "capray.simulation.net.transport": {"Lanes": "Transport"},
    "capray.simulation.nodes.machine": {"costs_of": "sync_times"},
    "capray.simulation.trial": {"leavings": "node_record"},
    "capray.simulation.windowed": {"Arrival": "Entry", "Outbox": "Wire"},
    "capray.text_files": {"text_of": "read_text"},
}
