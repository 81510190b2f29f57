"""Derive the latency of a vote's reply from the options of experiments/validation/raft_elections.py."""

from argparse import Namespace
from typing import Any

from capray.addons.validation.raft.answers import (
    BROADCAST_MS,
    LATENCY_MS,
    LIMIT_US,
)
from capray.errors import invalid_value


def vote_reply_latency(given: Namespace, near: int, far: int) -> dict[str, Any]:
    """Return the distribution of the time that a vote reply takes beyond the latency floor `near`.

    That time covers persisting the vote and the jitter of the return trip. The expected maximum of
    k exponential times is their mean multiplied by 1 + 1/2 + ... + 1/k.
    """
    if given.persist_ms is not None:
        if given.persist_ms < 0:
            raise invalid_value("persist-ms", given.persist_ms, "0 or more")
        persist = round(given.persist_ms * 1000)
        return {"shape": "uniform", "low_us": persist, "high_us": persist + far - near}
    if given.broadcast_ms is None:
        near, far = (round(ms * 1000) for ms in LATENCY_MS)
    left = round((given.broadcast_ms or BROADCAST_MS) * 1000) - (near + far) / 2 - near
    if not 0 < left < LIMIT_US:
        least = ((near + far) / 2 + near) / 1000
        accepts = f"a value above the network's part of the round trip, {least:g}, and below 60000"
        raise invalid_value("broadcast-ms", given.broadcast_ms, accepts)
    mean_us = round(left / sum(1 / k for k in range(1, given.servers)))
    return {"shape": "exponential", "mean_us": mean_us}
