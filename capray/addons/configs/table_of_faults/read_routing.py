"""Say which servers answer the reads in the table of faults.

A server's configuration rarely decides where an application reads, but that decides whether reads
are stale. The table therefore states the choice, and the setting that changes it.
"""

from capray.addons.configs.advice import advice_of
from capray.scenario.remote_clients import ClientHost
from capray.scenario.scenario import Scenario


def describe_read_routing(scenario: Scenario) -> list[str]:
    """Return the sentences on where the clients of a scenario read, unless it has only one node."""
    if scenario.nodes == 1:
        return []
    advice = advice_of(scenario.policy)
    rates = scenario.rates[scenario.nodes :]
    clients = [client for client, rate in zip(scenario.remote_clients, rates) if rate]
    if not (clients and advice.read_routing):
        return list(filter(None, [advice.describe_reads(scenario.policy_settings)]))
    return list(dict.fromkeys(_describe_client(it, advice.read_routing) for it in clients))


def _describe_client(client: ClientHost, routing: tuple[str, ...]) -> str:
    subject = f"Reads of the client group {client.group} go to"
    for name in routing:
        if name in client.settings.__struct_fields__:
            value = getattr(client.settings, name)
            return f"{subject} the servers that its setting {name}={value} selects."
    return f"{subject} any server that its library reaches."
