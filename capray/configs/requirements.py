"""Decide the conditions of `--require` for a cluster whose files hold keys that are not modelled.

Such a key, for example etcd's `unsafe-no-fsync`, can make the real cluster lose writes that the
simulated cluster keeps. No condition passes until the user has accepted each such key by name. The
same holds for conditions on lost writes if writes can be lost in a way that no row of the table
shows: by a promotion by hand, a power failure of all nodes, or a timeout that outlasts every fault.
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
POWER_FAILURE = "power-failure"
UNEXPIRED_TIMEOUT = "unexpired-timeout"
RISKS = (MANUAL_PROMOTION, POWER_FAILURE, UNEXPIRED_TIMEOUT)


def accept_unmodelled_keys(config: ClusterConfig, keys: Sequence[str]) -> ClusterConfig:
    """Return the cluster with `keys` as an assumption instead of as unsafe keys.

    A key that is not unsafe only causes a note, so that a CI job keeps working after the key has
    been removed from the files or has been modelled.
    """
    risks = [risk for risk in RISKS if risk in (*config.accepted_risks, *keys)]
    config = msgspec.structs.replace(
        config,
        accepted_risks=risks,
        accepts_manual_promotion=config.accepts_manual_promotion or MANUAL_PROMOTION in risks,
    )
    keys = [key for key in keys if key not in RISKS]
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
    return with_accept_option(describe_unsafe_keys(config), config.unsafe)


def with_accept_option(reason: str, names: Sequence[str]) -> str:
    """Return a clause on a risk, followed by the options that accept the risk by its `names`."""
    options = shlex.join(word for name in names for word in (ACCEPT_OPTION, name))
    return f"{reason} (to accept that risk, add {options})"
