"""The types of the values that a policy passes to compiled code.

mypyc checks annotations at run time, so it would reject a numpy integer as an `int`, or a list as a
`tuple`, although plain Python accepts both. `setup.py` hides this module from mypyc, which then
accepts any object for these aliases. The receiver converts the value. mypy still sees exact types.
"""

from collections.abc import Iterable
from operator import index

type Integer = int  # A numpy integer is accepted too.
type Microseconds = int  # Any other number is rounded up.
type Flag = bool  # Any other value counts as true or false.
type Nodes = tuple[int, ...]  # A list, a range or a numpy array is accepted too.


def as_nodes(nodes: Iterable[int]) -> tuple[int, ...]:
    """Convert node numbers to a tuple of Python integers."""
    if type(nodes) is tuple and type(sum(nodes)) is int:  # Large clusters share their tuples.
        return nodes
    return tuple(map(index, nodes))
