"""The settings of Kafka that have no effect in some modes."""

from __future__ import annotations

from capray.scenario.setting_rules import Rule

RULES = (Rule("enable_idempotence", lambda settings, _: settings.acks != "all", "acks is not all"),)
LIBRARY_RULES = {"kafka": RULES}
