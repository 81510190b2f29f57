"""Short sweeps that differ in one respect each, and the legends of their comparisons."""

from pathlib import Path

import capray

CHANGES = {
    "cp": {},
    "same": {},
    "ap": {"policy": "cassandra", "name": "Cassandra ONE", "shape": "majority"},
    "three": {"nodes": 3},
    "tick": {"settings": {"tick_time": "500ms"}},
    "majority": {"over": {"shape": ["majority"]}},
    "minority": {"over": {"shape": ["leader-minority"]}},
    "writes": {"over": {"read_share": [0.1]}},
    "reads": {"over": {"read_share": [0.9]}},
    "much": {"nodes": 3, "over": {"read_share": [0.9], "tick_time": ["1s"]}},
}
COMPARISONS = {
    "cp tick": ["tick_time=2s", "tick_time=500ms"],
    "cp ap": ["ZooKeeper", "Cassandra ONE"],
    "cp majority": ["shape leader-minority", "shape majority"],
    "cp writes": ["50% reads", "10% reads"],
    "writes reads": ["10% reads", "90% reads"],
    "minority majority": ["shape leader-minority", "shape majority"],
    "cp three": ["5 nodes", "3 nodes"],
    "writes cp reads": ["10% reads", "50% reads", "90% reads"],
    "cp same": ["cp", "same"],
    "cp much": ["cp", "much"],
}


def run_compared_sweeps(folder: Path) -> dict[str, Path]:
    """Run each sweep of `CHANGES`, and return its directory by its name."""
    for name, changes in CHANGES.items():
        fields = {"policy": "zookeeper", "name": "ZooKeeper", "shape": "leader-minority"} | changes
        nodes = fields.pop("nodes", 5)
        over = fields.pop("over", {})
        sweep = capray.Sweep(
            name="sweep",
            variants=[capray.Variant(label=fields["policy"], **fields)],
            grids=[capray.Grid(nodes=[nodes], durations=["2s", "4s"], over=over)],
            seeds=1,
            at="2s",
            after="4s",
            base={"workload": {"rate": 5, "keys": 5}},
        )
        capray.run_sweep(sweep, folder / name, "local")
    return {name: folder / name for name in CHANGES}
