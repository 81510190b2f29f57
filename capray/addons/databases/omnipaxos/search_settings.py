"""The settings of Omni-Paxos that `capray search` varies, because they weaken no guarantee."""

HARMLESS_SETTINGS = ({"election": "paper"},)
