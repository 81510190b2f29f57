"""A sweep that is small enough to run in many tests."""

from capray.sweep.grid import Grid, Sweep, Variant

TINY_SWEEP = Sweep(
    name="tiny",
    seeds=2,
    at_us=1_000_000,
    after_us=2_000_000,
    base={"quiet_us": 500_000, "workload": {"rate": 5.0, "keys": 5}},
    variants=(
        Variant(label="register", policy="abd"),
        Variant(label="register, isolated", policy="abd", shape="isolate"),
    ),
    grids=(Grid(nodes=(3,), durations=("0s", "2s")),),
)
