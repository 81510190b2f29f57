GIVEN_AWAY = {"capray.studies.postgres_failover.study": ("capray._compat.legacy_metric_functions",)}
VALUES = {"capray.studies.pbs.study": {"RECALLED": "checked against the paper"}}
