"""The public function `capray.simulate`. This module is never compiled, so that `help` has its text."""

from typing import Any

from capray.common.wrong_guesses import explains_keywords
from capray.record.record import Record
from capray.scenario.scenario import Scenario
from capray.simulation import trial


@explains_keywords(
    dict.fromkeys(
        ("policy", "nodes", "settings", "faults", "workload", "duration", "zones", "link"),
        'a dictionary, as in simulate({"policy": "etcd", "nodes": 3})',
    )
)
def simulate(scenario: Scenario | dict[str, Any], seed: int = 0) -> Record:
    """Run one trial in the current process.

    The same scenario and seed give an identical record on every engine and computer.

    Args:
        scenario: A `Scenario`, or a dict with the fields of a scenario file.
        seed: The seed of all random numbers in the trial.

    Returns:
        The trial's `Record`, which has the clients' history and the faults that occurred.

    Raises:
        InputError: The scenario is invalid.

    Example:
        >>> cut = {"shape": "isolate", "at": "1s", "for": "2s"}
        >>> scenario = {"policy": "abd", "nodes": 3, "faults": [cut], "duration": "4s"}
        >>> simulate(scenario, seed=1).faults[0].groups
        ((2,), (0, 1))
    """
    return trial.simulate(scenario, seed)
