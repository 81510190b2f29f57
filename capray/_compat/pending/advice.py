"""The old names of the table of faults and its advice."""

GIVEN_AWAY = {
    "capray.configs.fault_table": (
        "capray.configs.fault_trials",
        "capray.configs.advice.find_fix",
    ),
    "capray.configs.requirements": ("capray._compat.legacy_requirements",),
}
