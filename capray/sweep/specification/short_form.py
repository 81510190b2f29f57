"""Expand the short form of a sweep, in Python and in a sweep file.

In the short form, a configuration is only a policy, and `nodes` and `durations` stand beside
`variants` instead of in a grid. `Sweep` and the reader of sweep files expand both when they receive
them, so manifests and all other code see only variants and grids.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

import msgspec
from msgspec import UNSET

from capray.errors import refused_because
from capray.policies import load, name_of_policy
from capray.policies.profiles import registered_profile

if TYPE_CHECKING:
    from capray.replica import Replica

GRID_FIELDS = ("nodes", "durations")
# The arguments that users guess from the command line's options, and what to use instead.
_INSTEAD = {
    **dict.fromkeys(("partition", "shape"), 'Variant(policy="etcd", shape="majority")'),
    **dict.fromkeys(("set", "settings"), 'Variant(policy="etcd", settings={"pre_vote": True})'),
    **dict.fromkeys(
        ("grid", "over"),
        'Grid(nodes=[3], durations=["5s"], over={"election_timeout": ["1s", "3s"]})',
    ),
}


class ShowsShortForm(msgspec.StructMeta):
    """A metaclass that adds an example of the short form to the error for a wrong argument."""

    def __call__(cls, *args: Any, **given: Any) -> Any:
        unknown = [name for name in given if name not in cls.__struct_fields__]
        if args or unknown:
            problem = f"no argument {unknown[0]!r}" if unknown else "only keyword arguments"
            if unknown and unknown[0] in _INSTEAD:
                advice = f"Give the sweep a {_INSTEAD[unknown[0]]}"
                raise TypeError(f"{cls.__name__} takes {problem}. {advice}")
            example = 'Sweep(variants=["etcd", "redis"], nodes=[3, 5], durations=["5s", "20s"])'
            raise TypeError(
                f"{cls.__name__} takes {problem}. The shortest sweep is {example}, and "
                f"help(capray.{cls.__name__}) describes the other arguments"
            )
        return super().__call__(**given)


def label_of_policy(policy: str) -> str:
    """Return the default label of a configuration, which is its policy's name without a module.

    >>> label_of_policy("etcd"), label_of_policy("mine:Lease")
    ('etcd', 'Lease')
    """
    return policy.rpartition(":")[2]


def name_after_policies(policies: Iterable[str]) -> str:
    """Return the default name of a sweep.

    >>> name_after_policies(["etcd", "mine:Lease", "etcd"])
    'etcd-Lease'
    """
    return "-".join(dict.fromkeys(map(label_of_policy, policies)))


def default_shape(policy: str) -> str:
    """Return the partition topology that a policy gets by default, or raise InputError.

    The partition isolates the leader, because one that spares it causes no failover.

    >>> default_shape("redis"), default_shape("cassandra")
    ('leader-minority', 'majority')
    """
    return "leader-minority" if load(policy).has_leader else "majority"


def expand_policy(policy: str | type[Replica]) -> dict[str, Any]:
    """Return the fields of the `Variant` for which a policy's bare name or class stands.

    Raises InputError for an unknown policy.
    """
    name = name_of_policy(policy)
    return {"policy": name, "shape": default_shape(name), "name": registered_profile(name).title}


def expand_grid(given: Mapping[str, Any], has_grids: bool) -> dict[str, Any]:
    """Return the fields of the `Grid` that a sweep's own `nodes` and `durations` stand for, or {}.

    Raises InputError if the sweep also has grids.
    """
    grid = {name: given[name] for name in GRID_FIELDS if given.get(name, UNSET) is not UNSET}
    if grid and has_grids:
        name = next(iter(grid))
        raise refused_because(name, grid[name], "the sweep has `grids`. Put the values into a grid")
    return grid


def expand_sweep_file(raw: dict[str, Any]) -> dict[str, Any]:
    """Return the data of a sweep file with tables for all configurations and grids."""
    out = {name: value for name, value in raw.items() if name not in GRID_FIELDS}
    if grid := expand_grid(raw, "grids" in raw):
        out["grids"] = [grid]
    if isinstance(variants := raw.get("variants"), list):
        out["variants"] = [expand_policy(it) if isinstance(it, str) else it for it in variants]
    return out
