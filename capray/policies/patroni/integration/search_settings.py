"""The settings of Patroni that `capray search` varies, because they weaken no guarantee."""

HARMLESS_SETTINGS = ({"failsafe_mode": True},)
