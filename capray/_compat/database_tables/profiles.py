"""Tables of databases that releases had in `choose/`, `play/` and `report/`, built from profiles."""

from __future__ import annotations

from collections.abc import Callable

from capray.addons.choose.transaction_comparison_metrics import default_transaction_settings
from capray.addons.play.prose.transaction_outcomes import OUTCOME_OF_SQLSTATE
from capray.plotting.drawing.configuration_styles import preferred_styles
from capray.policies.cassandra.profile import LEVEL_SAFETY
from capray.policies.profiles import all_profiles
from capray.replica.partition_facts import PartitionFacts

_PROFILES = all_profiles()

LEVELS = {**LEVEL_SAFETY, "serializable": 0}
SAFETY = {name: score for it in _PROFILES.values() for name, score in it.safety.items()}
SAFETY["read_consistency"] = lambda value: LEVELS.get(value, 2)
SAFETY["w"] = _PROFILES["mongodb"].safety["w"]
NODE_SETTINGS = tuple({name: None for it in _PROFILES.values() for name in it.node_settings})
USUAL_FOR_MYSQL = default_transaction_settings({"transactions": {}}, {}, "mysql")
OF_THE_STORE = tuple(it.synchronous_setting for it in _PROFILES.values() if it.synchronous_setting)

DECIDES = {name: it.conflict_winner for name, it in _PROFILES.items() if it.conflict_winner}
MYSQL_ERRORS = dict(_PROFILES["mysql"].sql_states)
ERRORS = OUTCOME_OF_SQLSTATE | {
    number: OUTCOME_OF_SQLSTATE[state] for number, state in MYSQL_ERRORS.items()
}

PREFERRED_STYLES = {name: styles for name in _PROFILES if (styles := preferred_styles(name))}
Line = tuple[str, Callable[[PartitionFacts], bool], str]
LINES = tuple((name, *line) for name, it in _PROFILES.items() for line in it.explanations)
