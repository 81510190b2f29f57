"""The options that studies declared themselves before every script had the three axes.

A released program may fill a parser with a study's `options`, and pass the result to its `sweep_of`.
`STUDY` keeps the unpatched functions, because the script runner adds the axes itself.
"""

from __future__ import annotations

TYPE_CHECKING = False  # `import capray` is faster if it does not load the typing module.
if TYPE_CHECKING:
    from argparse import ArgumentParser, Namespace
    from typing import Any

_POLICY = ("policy", "--policy", {"dest": "policy", "nargs": "+"})
_NODES = ("nodes", "--nodes", {"dest": "nodes", "type": int})
_CUT = ("durations", "--cut", {"dest": "cut", "nargs": "+"})
_FOR = ("durations", "--for", {"dest": "cut", "nargs": "+"})
# Each option has its axis, its flag and the keywords of `add_argument`.
OLD_STUDY_OPTIONS: dict[str, list[tuple[str, str, dict[str, Any]]]] = {
    "capray.experiments.ladder": [_POLICY],
    "capray.experiments.locks": [("durations", "--lasts", {"dest": "lasts"})],
    "capray.experiments.pacelc": [_POLICY],
    "capray.experiments.partial_partitions": [_POLICY],
    "capray.experiments.postgres_failover": [_CUT],
    "capray.experiments.production_latency": [
        ("durations", "--durations", {"dest": "durations", "nargs": "+"}),
        _NODES,
    ],
    "capray.experiments.real_servers": [_FOR],
    "capray.experiments.redis_failover": [_CUT, _NODES],
    "capray.experiments.repair_ablation": [
        ("durations", "--cut", {"dest": "cut", "action": "append"})
    ],
    "capray.experiments.members": [("policy", "--store", {"dest": "store", "nargs": "+"})],
    "capray.experiments.zookeeper_minority": [_FOR],
}


def restore_study_options(module: Any) -> None:
    """Let a study's functions `options` and `sweep_of` offer and read its old options."""
    study = module.STUDY
    old_options = OLD_STUDY_OPTIONS[module.__name__]

    def options(parser: ArgumentParser) -> None:
        study.options(parser)
        for _, flag, keywords in old_options:
            parser.add_argument(flag, **keywords)

    def sweep_of(given: Namespace, **axes: Any) -> Any:
        for axis, _, keywords in old_options:
            if value := getattr(given, keywords["dest"], None):
                values = [value] if isinstance(value, (str, int)) else value
                axes.setdefault(axis, tuple(dict.fromkeys(values)))
        return study.sweep(given, **axes)

    module.options = options
    module.sweep_of = sweep_of
