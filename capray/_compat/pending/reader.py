"""Old names of the configuration reader."""

_PART = "capray.policies.{}.integration.{}".format
_FORMATS = (
    "postgres",
    "patroni",
    "mysql",
    "kafka",
    "redis",
    "cassandra",
    "mongodb",
    "etcd",
    "zookeeper",
)

GIVEN_AWAY = {
    "capray.policies.common.render_config_files": (
        "capray._compat.database_tables.config_keys",
        _PART("postgres", "config_keys"),
        _PART("mysql", "config_keys"),
    ),
    "capray.configs.products": ("capray._compat.database_tables.config_products",),
    "capray.configs.topology": tuple(_PART(name, "config_format") for name in _FORMATS),
    "capray.configs.parsing.embedded": (
        "capray.configs.parsing.texts",
        _PART("redis", "config_syntax"),
        _PART("mongodb", "config_syntax"),
        _PART("cassandra", "config_format"),
    ),
    "capray.configs.parsing.containers": (
        "capray.configs.parsing.compose",
        "capray._compat.database_tables.config_keys",
    ),
    "capray.configs.parsing.yaml_files": ("capray.configs.parsing.yaml_cursor",),
}
