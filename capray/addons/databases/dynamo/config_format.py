"""Read riak.conf, because Riak implements the design of Dynamo."""

from capray.addons.configs.cluster import Draft
from capray.addons.configs.format import ConfigFormat
from capray.addons.configs.premise import Premise, nodes_premise


def _quorums(draft: Draft) -> dict[str, object]:
    """Return n, r and w, whose defaults are those of `DynamoSettings`."""
    defaults = {"n": 3, "r": 2, "w": 2}
    return {name: draft.setting(name) or min(it, draft.nodes) for name, it in defaults.items()}


FORMAT = ConfigFormat(
    names="riak",
    not_modelled={
        "buckets.default.pw": "0",
        "buckets.default.pr": "0",
        "buckets.default.dw": None,
        "anti_entropy": "active",
    },
    harmless="anti_entropy",
    data_paths="platform_data_dir",
    known_keys="nodename ring_size storage_backend platform_data_dir distributed_cookie",
    fold_key=str,
    premises=(
        nodes_premise("`riak admin member-status`"),
        Premise(
            "consistency",
            "all requests use n={n}, r={r} and w={w}",
            "`riak admin bucket-type status` and the options of your requests",
            "give the values with --set n=N --set r=N --set w=N",
            ("n", "r", "w"),
            options=_quorums,
        ),
    ),
)
