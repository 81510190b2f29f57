"""Old names of the configuration reader."""

_PART = "capray.policies.{}.integration.{}".format

GIVEN_AWAY = {
    "capray.policies.common.render_config_files": (
        "capray._compat.legacy_config_keys",
        _PART("postgres", "config_keys"),
        _PART("mysql", "config_keys"),
    ),
}
