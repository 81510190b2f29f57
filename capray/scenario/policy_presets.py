"""The named configurations of the studies, which are now in `studies/policy_presets.py`."""

ONE = {"read_consistency": "ONE", "write_consistency": "ONE"}
QUORUM = {"read_consistency": "QUORUM", "write_consistency": "QUORUM"}
