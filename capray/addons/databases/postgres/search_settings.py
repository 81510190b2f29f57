"""The settings of PostgreSQL that `capray search` varies, because they weaken no guarantee."""

HARMLESS_SETTINGS = ({"replication_slots": True},)
