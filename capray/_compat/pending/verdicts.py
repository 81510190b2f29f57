"""The old names of what the summary of a trial no longer defines."""

VALUES = {
    "capray.commands.terminal.trial_text": {
        "PRIMARY_POLICIES": ("redis", "postgres", "patroni", "mongodb", "mysql"),
    },
}
