"""The settings of MongoDB that `capray search` varies, because they weaken no guarantee."""

HARMLESS_SETTINGS = (
    {"version": 7, "apply_time": "20ms"},  # Only applied entries count towards a majority.
    {"chaining_allowed": False},
    {"retry_writes": False, "retry_reads": False},
)
