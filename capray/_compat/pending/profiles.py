"""The old names of what has moved into the folders of the databases."""

MOVED = {
    "capray.policies.kafka.metadata_log": "capray.policies.kafka.metadata",
    "capray.real.databases.postgres": "capray.policies.rdbms.integration.real_server",
}
