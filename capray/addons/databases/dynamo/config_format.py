"""Read riak.conf, because Riak implements the design of Dynamo."""

from capray.addons.configs.cluster import Draft
from capray.addons.configs.format import ConfigFormat
from capray.addons.configs.premise import Premise, nodes_premise
from capray.common.theme import join_names


def _describe_quorums(draft: Draft) -> str:
    """Return a clause with n, r and w, whose defaults are those of `DynamoSettings`."""
    values = {"n": 3, "r": 2, "w": 2}
    pairs = [f"{name}={draft.setting(name) or min(it, draft.nodes)}" for name, it in values.items()]
    return f"all requests use {join_names(pairs)}"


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
            _describe_quorums,
            "`riak admin bucket-type status` and the options of your requests",
            "give the values with --set n=N --set r=N --set w=N",
            ("n", "r", "w"),
        ),
    ),
)
