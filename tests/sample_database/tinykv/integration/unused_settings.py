from capray.scenario.setting_rules import Rule

RULES = (Rule("max_lag", lambda settings, _: settings.reads != "local", "reads is not local"),)
