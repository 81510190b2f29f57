"""The Python equivalent of `capray run --config`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from capray.addons.choose.constraints import parse_constraint
from capray.addons.configs.cluster import ClusterConfig
from capray.addons.configs.table_of_faults.describe import as_json
from capray.addons.configs.table_of_faults.fault_table import build_fault_table
from capray.addons.configs.table_of_faults.requirements import accept_unmodelled_keys
from capray.ray_actors.engines.engine import Engine, EngineConfig


def simulate_faults(
    config: ClusterConfig,
    require: Sequence[str] = (),
    seed: int = 0,
    accept_unmodelled: Sequence[str] = (),
) -> dict[str, Any]:
    """Simulate the usual faults on a cluster, as `capray run --config FILE --json` does.

    The trials run in worker processes, so a script must call this function under
    `if __name__ == "__main__":`.

    Args:
        config: The cluster, as `read_config` returns it.
        require: Conditions that every trial must meet, such as `"lost_writes=0"`.
        seed: The first of the seeds with which each fault is simulated.
        accept_unmodelled: The risks that the simulation does not cover and that you accept. No
            condition in `require` passes until you list every key in `config.unsafe`. You can also
            list `"manual-promotion"`, `"power-failure"` and `"unexpired-timeout"`, which are ways
            to lose writes that the simulated faults do not trigger. `"longer-fault"` accepts that a
            longer fault would do more harm, and `"stop-hook"` accepts that a container's shutdown
            hook is not simulated.

    Returns:
        A dict with the fields of the given `ClusterConfig` and further entries. The entry `faults`
        has one dict per row of the table of faults that the command prints, and `summary` describes
        the worst row. The entry `fix` is a verified change of settings, or None. The entry
        `violations` has one sentence per condition that is violated or cannot be confirmed.

    Raises:
        InputError: A condition or a setting is not valid.

    >>> result = simulate_faults(ClusterConfig(policy="redis", nodes=1), ["lost_writes=0"])
    >>> result["violations"]
    ['lost_writes=0 is violated when the primary crashes']
    >>> result["fix"]["lines"]
    {'redis.conf': ['appendonly yes', 'appendfsync always']}
    """
    constraints = [parse_constraint(text) for text in require]
    config = accept_unmodelled_keys(config, accept_unmodelled)
    with Engine(EngineConfig(engine="local"), "config") as engine:
        table = build_fault_table(config.scenario(), seed, engine, lambda *_: None, config)
    return as_json(config, table, constraints)
