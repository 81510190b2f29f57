"""The settings of Dynamo that `capray search` varies, because they weaken no guarantee."""

HARMLESS_SETTINGS = ({"read_repair": False},)
