"""The old names of what has moved into the folders of the databases."""

MOVED = {
    "capray.scenario.policy_presets": "capray.studies.policy_presets",
    "capray._compat.legacy_claim_tables": "capray._compat.database_tables.claims",
    "capray.policies.kafka.metadata_log": "capray.policies.kafka.metadata",
    "capray.real.databases.postgres": "capray.policies.rdbms.integration.real_server",
    "capray.clients.zookeeper": "capray.policies.zookeeper.integration.client",
    "capray.real.databases.zookeeper": "capray.policies.zookeeper.integration.real_server",
    "capray.clients.etcd": "capray.policies.etcd.integration.client",
    "capray.real.databases.etcd": "capray.policies.etcd.integration.real_server",
    "capray.clients.redis": "capray.policies.redis.integration.client",
    "capray.clients.redlock": "capray.policies.redis.integration.client_redlock",
    "capray.real.databases.redis": "capray.policies.redis.integration.real_server",
    "capray.clients.cassandra": "capray.policies.cassandra.integration.client",
    "capray.clients.kafka": "capray.policies.kafka.integration.client",
    "capray.clients.mongodb": "capray.policies.mongodb.integration.client",
}
_PROFILE_TABLES = ("capray._compat.database_tables.profiles",)
GIVEN_AWAY = {
    "capray.choose.setting_advice_and_safety": _PROFILE_TABLES,
    "capray.choose.transaction_comparison_metrics": _PROFILE_TABLES,
    "capray.clients": ("capray._compat.database_tables.clients",),
    "capray.guarantees.documented": ("capray._compat.database_tables.documented_claims",),
    "capray.play.films.select_compared_policies": _PROFILE_TABLES,
    "capray.play.prose.transaction_outcomes": _PROFILE_TABLES,
    "capray.report.configuration_styles": _PROFILE_TABLES,
    "capray.report.prose.policy_explanations": ("capray.replica.partition_facts", *_PROFILE_TABLES),
    "capray.scenario.unused_settings": (
        "capray.scenario.setting_rules",
        "capray._compat.database_tables.setting_rules",
    ),
    "capray.searching.short_timeouts": ("capray._compat.database_tables.claims",),
}
VALUES = {
    "capray.report.prose.policy_explanations": {"MINUTE_US": 60_000_000},
    "capray.scenario.transaction_clients": {
        "STORES": "a policy that supports transactions: rdbms, postgres, patroni or mysql"
    },
}
