"""The settings of ZooKeeper that `capray search` varies, because they weaken no guarantee."""

HARMLESS_SETTINGS = (
    {"commit_log_count": 2, "txn_log_sync": False},  # Followers often need a snapshot.
    {"fails_on_early_commit": True},
)
