"""Decide the conditions of `--require` for a cluster whose files hold keys that are not modelled.

Such a key, for example etcd's `unsafe-no-fsync`, can make the real cluster lose writes that the
simulated cluster keeps. No condition passes until the user has accepted each such key by name. The
same holds for the writes that a promotion by hand would lose, which no row of the table shows.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence

import msgspec

from capray.configs.cluster import ClusterConfig
from capray.configs.entries import normalize
from capray.errors import warn_input
from capray.theme import join_names

ACCEPT_OPTION = "--accept-unmodelled"
MANUAL_PROMOTION = "manual-promotion"


def accept_unmodelled_keys(config: ClusterConfig, keys: Sequence[str]) -> ClusterConfig:
    """Return the cluster with `keys` as an assumption instead of as unsafe keys.

    A key that is not unsafe only causes a note, so that a CI job keeps working after the key has
    been removed from the files or has been modelled.
    """
    if MANUAL_PROMOTION in keys:
        config = msgspec.structs.replace(config, accepts_manual_promotion=True)
        keys = [key for key in keys if key != MANUAL_PROMOTION]
    unsafe = {normalize(key): key for key in config.unsafe}
    for key in keys:
        if normalize(key) not in unsafe:
            warn_input(
                f"{ACCEPT_OPTION} {key!r} has no effect, because the keys that need it are: "
                f"{', '.join(config.unsafe) or 'none'}"
            )
    accepted = [key for name, key in unsafe.items() if name in map(normalize, keys)]
    if not accepted:
        return config
    verb = "has" if len(accepted) == 1 else "have"
    return msgspec.structs.replace(
        config,
        unsafe=[key for key in config.unsafe if key not in accepted],
        deciding=[*config.deciding, f"{join_names(accepted)} {verb} no effect"],
    )


def describe_unsafe_keys(config: ClusterConfig | None) -> str:
    """Return a clause that names the unmodelled keys that can lose writes, or "" if none can."""
    if config is None or not config.unsafe:
        return ""
    verb = "is" if len(config.unsafe) == 1 else "are"
    return f"{join_names(config.unsafe)} can cause a loss of writes and {verb} not modelled"


def why_requirements_cannot_pass(config: ClusterConfig | None) -> str:
    """Return why no condition can be confirmed for a cluster and what to do about it, or ""."""
    if config is None or not config.unsafe:
        return ""
    options = shlex.join(word for key in config.unsafe for word in (ACCEPT_OPTION, key))
    return f"{describe_unsafe_keys(config)} (to accept that risk, add {options})"
