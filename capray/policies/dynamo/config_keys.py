"""The configuration lines of Riak, an implementation of Dynamo, for each of the policy's settings."""

from capray.policies.common.render_config_files import Files

FILES: Files = {
    "riak.conf": {
        "n": "buckets.default.n_val = {}",
        "w": "buckets.default.w = {}",
        "r": "buckets.default.r = {}",
        "client=merging": "buckets.default.allow_mult = true",
        "client=last-write-wins": "buckets.default.allow_mult = false",
    },
    "each request": {"sloppy_quorum": "sloppy_quorum={}"},
}
