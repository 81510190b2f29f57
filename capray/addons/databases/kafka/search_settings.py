"""The settings of Kafka that `capray search` varies, because they weaken no guarantee."""

HARMLESS_SETTINGS = (
    {"eligible_leader_replicas": False},
    {"min_insync_replicas": 2},
    {"max_in_flight_requests_per_connection": 1},
)
