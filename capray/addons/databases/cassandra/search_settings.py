"""The settings of Cassandra that `capray search` varies, because they weaken no guarantee."""

HARMLESS_SETTINGS = (
    {"speculative_retry": "always"},
    {"dynamic_snitch": False},
    {"reads_sent_to": "all"},
    {"commitlog_sync": "batch"},
)
