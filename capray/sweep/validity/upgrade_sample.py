"""Choose a sample of stored trials to rerun after an upgrade of capray.

`UpgradeSample` considers the trials that no known bug fix affects. Their reruns check that the new
version still gives the same results.

A new version number does not prove that nobody has edited the code, so all these trials are verified
if that is cheap. The cost is estimated from counts, so every computer makes the same choice.
"""

from capray.common.plain_data import Row
from capray.scenario.scenario import Scenario
from capray.sweep.running.trial_cost import Traffic, estimate_cost, estimate_cpu_s_from_counts

MOST_CHEAP_CPU_S = 120


class UpgradeSample:
    """Collects stored trials, and finds each configuration's longest fault at its smallest size.

    A long fault lets the timeouts expire, and so runs more of a model's code than a short one.
    """

    def __init__(self) -> None:
        self.keys: list[str] = []
        self.cpu_s = 0.0
        self.pilots: dict[str, Traffic] = {}
        self.best: dict[object, tuple[tuple[int, ...], str]] = {}  # A rank and a trial's key.

    @property
    def is_cheap(self) -> bool:
        """Whether rerunning all candidate trials takes at most `MOST_CHEAP_CPU_S` CPU seconds."""
        return self.cpu_s <= MOST_CHEAP_CPU_S

    def add(self, row: Row, scenario: Scenario | None) -> None:
        """Add a stored trial to the candidates for a rerun. `scenario` is None if it is unknown."""
        self.keys.append(row["key"])
        if self.is_cheap:
            self.cpu_s += self._estimate_cpu_s(row, scenario)
        fault_us = row.get("duration_us") or 0
        # A row records only the sweep's own partition. Another fault shows in the trial's length.
        trial_us = scenario.duration_us if scenario else 0
        entry = (fault_us == 0, row.get("nodes") or 0, -fault_us, -trial_us), row["key"]
        configuration = row.get("policy"), row.get("label")
        self.best[configuration] = min(self.best.get(configuration, entry), entry)

    def choose_keys(self) -> list[str]:
        """Return the keys of the stored trials to rerun.

        These are all candidates if rerunning them is cheap, and otherwise one per configuration.
        """
        return self.keys if self.is_cheap else [key for _, key in self.best.values()]

    def _estimate_cpu_s(self, row: Row, scenario: Scenario | None) -> float:
        if (cpu_s := estimate_cpu_s_from_counts(row)) is not None:
            return cpu_s
        # A real trial has no scenario here, and is only measured again from its record.
        return estimate_cost(scenario, self.pilots).cpu_s if scenario else 0
