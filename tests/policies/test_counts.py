"""What a fixed trial of each policy costs, in counts that do not depend on the machine.

`python tests/policies/test_counts.py` stores today's counts in counts.txt.
"""

import cProfile
from pathlib import Path
from types import CodeType

import pytest

import capray
from capray.policies import POLICIES
from capray.replica.random_streams import COMPILED
from capray.scenario.scenario import from_dict
from capray.simulation.net.sockets import Sockets
from capray.simulation.net.transport import Transport
from capray.simulation.trial import simulate

STORED = Path(__file__).with_name("counts.txt")
COLUMNS = ("messages", "entries", "careful", "dials", "calls")
HEAD = """\
# Written by `python tests/policies/test_counts.py`. One trial: 3 nodes, the leader cut off for 8 s of 12.
# entries: of the queues. careful: messages that took the careful way. calls: of capray's functions.
"""
TRIAL = {
    "nodes": 3,
    "duration": "12s",
    "quiet": "1s",
    "workload": {"rate": 5, "keys": 5},
    "faults": [{"shape": "leader-minority", "at": "2s", "for": "8s"}],
}
FACTOR, SLACK = 1.25, 20  # by how much a count may differ from the stored one


def counted(policy: str) -> dict[str, int]:
    """The counts of a policy's trial."""
    scenario = from_dict({**TRIAL, "policy": policy})
    simulate(scenario, 1)  # what a process loads or draws once is not counted
    with cProfile.Profile() as profile:
        record = simulate(scenario, 1)
    calls = {one.code: one.callcount for one in profile.getstats()}
    ours = str(Path(capray.__file__).parent)
    return {
        "messages": record.counters["messages"],
        "entries": calls["<built-in method _heapq.heappush>"],
        "careful": calls.get(Transport._send_slow_path.__code__, 0),
        "dials": calls.get(Sockets._send_syn.__code__, 0),
        "calls": sum(
            count
            for code, count in calls.items()
            if isinstance(code, CodeType) and code.co_filename.startswith(ours)
        ),
    }


def stored() -> dict[str, dict[str, int]]:
    """The counts in the file, by policy."""
    _, *rows = [line.split() for line in STORED.read_text().splitlines() if line[0] != "#"]
    return {policy: dict(zip(COLUMNS, map(int, counts))) for policy, *counts in rows}


def moved(was: dict[str, int], now: dict[str, int]) -> list[str]:
    """The counts that are not what they were, either way."""
    return [
        f"{name} {was[name]} -> {now[name]}"
        for name in COLUMNS
        if max(was[name], now[name]) > FACTOR * min(was[name], now[name]) + SLACK
    ]


@pytest.mark.slow
@pytest.mark.skipif(COMPILED, reason="calls of compiled functions cannot be counted")
@pytest.mark.parametrize("policy", POLICIES)
def test_cost_counters_of_a_fixed_trial_match_the_stored_baseline(policy: str) -> None:
    was = stored().get(policy, dict.fromkeys(COLUMNS, 0))
    said = ", ".join(moved(was, counted(policy)))
    assert not said, (
        f"{policy}: {said}; if that is meant, run `python tests/policies/test_counts.py`"
    )


if __name__ == "__main__":
    table = [("policy", *COLUMNS), *((one, *counted(one).values()) for one in POLICIES)]
    lines = [f"{name:10}" + "".join(f"{cell:>10}" for cell in cells) for name, *cells in table]
    STORED.write_text(HEAD + "\n".join(lines) + "\n")
    print(*lines, sep="\n")
