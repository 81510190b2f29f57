"""Let the fork server compute what every node of a cluster would otherwise compute for itself.

Before its first event, a node builds tables that depend only on the scenario, such as the quantiles of
the latencies and Cassandra's token ring. That takes tens of milliseconds, and grows with the cluster.
The tables are cached, so the workers inherit them if the server has once created such a node.

The driver leaves the scenarios in a file in the server's private folder. They are plain JSON without
faults and remote clients, because those can name the user's code, which the server must not import.
"""

import gc
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

import msgspec

from capray.common.atomic_write import replace_file
from capray.policies import POLICIES
from capray.scenario.scenario import Scenario
from capray.simulation.windowed import HostedNode

FILE_NAME = "scenarios.jsonl"
RUN_US = 1_000_000  # A node builds some of its tables only when it starts.


def request_warm_up(folder: Path, scenarios: Iterable[Scenario]) -> None:
    """Write the scenarios that the fork server should prepare into the server's `folder`.

    For each built-in policy, only the scenario with the most nodes is written.
    """
    largest = {it.policy: it for it in sorted(scenarios, key=lambda it: it.nodes)}
    plain = [
        msgspec.structs.replace(scenario, faults=(), clients=(), requests=())
        for policy, scenario in largest.items()
        if policy in POLICIES
    ]
    # The nodes can do without, for example if a setting has a type of the user's.
    with suppress(OSError, TypeError):
        replace_file(folder / FILE_NAME, msgspec.json.Encoder().encode_lines(plain))


def warm_up_if_requested(folder: Path) -> None:
    """Start one node of each scenario that the driver has left in `folder` since the last call."""
    try:
        lines = (folder / FILE_NAME).read_bytes().splitlines()
        (folder / FILE_NAME).unlink()
    except OSError:
        return
    for line in lines:
        with suppress(Exception):  # If a node cannot start, the trial itself reports that.
            scenario = msgspec.json.decode(line, type=Scenario)
            HostedNode(scenario, 0, seed=0).run_window([], RUN_US, RUN_US)
    gc.collect()
    gc.freeze()
