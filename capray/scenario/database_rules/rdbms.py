"""The settings of a single SQL server that have no effect in some modes."""

from capray.scenario.setting_rules import TRANSACTION_RULE

RULES = (TRANSACTION_RULE,)
