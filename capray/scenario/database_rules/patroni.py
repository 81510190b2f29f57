"""The settings of PostgreSQL with Patroni that have no effect in some modes."""

from capray.scenario.database_rules.postgres import SERVER_RULES

RULES = SERVER_RULES
NODE_CLIENT_SETTINGS = ("query_timeout", "standby_reads", "client_hosts", "client_discovery")
