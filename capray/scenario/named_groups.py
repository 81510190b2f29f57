"""Convert groups of nodes, with or without names, into the description of a network partition.

Scenario files and `capray.Cluster` accept groups as a table or as a list of lists. Both become text
such as `eu=0,1|us=2,3`, which `partition_shapes.py` validates and resolves.
"""

import re
from collections.abc import Collection, Iterable, Mapping, Sequence

from capray.errors import invalid_value
from capray.scenario.partition_shapes import GROUP_NAME, NAMES_ACCEPTED, Groups

JOINED = "+"  # The groups eu and us are called `eu+us` once they have been joined.
_MEMBER = re.compile(r"[^|,=]+")
_GROUPS_ACCEPTED = (
    "two or more lists of nodes, such as [[0, 1], [2]], or a table that names each list"
)


def groups_to_shape(groups: object, field: str = "groups") -> str:
    """Return the description of a partition into `groups`. Raises InputError for another form.

    >>> groups_to_shape({"eu": [0, 1], "us": "rest"}), groups_to_shape([[0], range(1, 3)])
    ('eu=0,1|us=rest', '0|1,2')
    """
    if not isinstance(groups, Mapping | list | tuple) or len(groups) < 2:
        raise invalid_value(field, groups, _GROUPS_ACCEPTED)
    if not isinstance(groups, Mapping):
        return "|".join(_format_members(members, field) for members in groups)
    for name in groups:
        if not isinstance(name, str) or not GROUP_NAME.fullmatch(name):
            raise invalid_value(field, name, NAMES_ACCEPTED)
    return "|".join(f"{name}={_format_members(members, field)}" for name, members in groups.items())


def _format_members(members: object, field: str) -> str:
    listed = [members] if isinstance(members, str) else members
    words = [str(member) for member in listed] if isinstance(listed, Iterable) else []
    if not words or not all(map(_MEMBER.fullmatch, words)):
        raise invalid_value(field, members, "a list of one or more nodes for each group")
    return ",".join(words)


def names_within(group_name: str) -> set[str]:
    """Return the names that denote a group: its own, and those of the groups that it joins."""
    return {group_name, *group_name.split(JOINED)} - {""}


def join_groups(groups: Groups, names: Sequence[str], joined: Collection[int]) -> str:
    """Describe the partition that remains if the groups at the positions `joined` become one.

    >>> join_groups(((0,), (1,), (2, 3)), ("eu", "us", ""), [0, 1])
    'eu+us=0,1|2,3'
    """
    sides = []
    for position in range(len(groups)):
        parts = sorted(joined) if position in joined else [position]
        if position == parts[0]:
            name = JOINED.join(names[part] for part in parts)
            members = ",".join(str(node) for part in parts for node in groups[part])
            sides.append(f"{name}={members}" if name else members)
    return "|".join(sides)
