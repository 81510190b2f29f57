"""Lead from an unknown option or setting of a sweep to `--grid`, `--set` or `--partition`."""

from collections.abc import Iterable

from capray.commands.terminal.likely_commands import CONSISTENCY, setting_named_by
from capray.policies import POLICIES
from capray.sweep.specification.axes import NON_AXIS_FIELDS, find_field_varied_by_axis

READ_SHARE = "--grid read_share=0.1,0.9 for the fraction of reads"
# The names that users guess, and what to type instead.
GUESSES = {
    **{
        f"{kind}_{word}": READ_SHARE
        for kind in ("read", "write")
        for word in ("ratio", "fraction", "share", "percent")
    },
    **dict.fromkeys(("consistency", "consistency_level"), CONSISTENCY.replace("{}", "VALUE")),
    "partition_duration": "--durations VALUE",
    "config": "`capray sweep FILE` for a sweep in a TOML file, or `capray sweep --config FILE` for "
    "a database's own configuration",
    "groups": "--partition '0-2|3-5|6-8', which lists the nodes of each group",
    "fault": "--partition SHAPE, or --grid period=1s,5s for a flapping partition. Other faults "
    "belong in a sweep's `base`",
}


def suggest_sweep_option(
    typed: str, values: str = "VALUE,VALUE", policies: Iterable[str] = POLICIES
) -> str:
    """Return a sentence that names the option for the word `typed`, or "" if none is known.

    >>> suggest_sweep_option("--minority")
    'Use --grid minority=VALUE,VALUE'
    """
    name = typed.lstrip("-").replace("-", "_")
    if name not in NON_AXIS_FIELDS and any(find_field_varied_by_axis(name, it) for it in policies):
        is_setting = typed.startswith("--") and setting_named_by(typed)
        return f"Use --grid {name}={values}" + (f", or --set {name}=VALUE" if is_setting else "")
    guess = GUESSES.get(name.rpartition(".")[2])
    return f"Use {guess}" if guess else ""
