"""The settings of Redis that `capray search` varies, because they weaken no guarantee."""

HARMLESS_SETTINGS = (
    {"repl_backlog_size": 0},  # A replica that has missed a write needs a full copy.
    {"appendonly": "always"},
    {"parallel_syncs": 2},
)
