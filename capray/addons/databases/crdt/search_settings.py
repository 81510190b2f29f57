"""The settings of the CRDTs that `capray search` varies, because they weaken no guarantee."""

HARMLESS_SETTINGS = (
    {"replication": "state"},
    {"delta_buffer": 2},  # A peer that has missed deltas needs the whole state.
    {"fanout": 1},
)
