"""Give a class the names that its methods and attributes had in version 0.1.0.

`imports.py` calls `add_old_members` for each class in the table of `methods.py`. A program can then
call a method, override a method, and read or set an attribute under its old name. Only a patch of
the class itself under an old name, as with `mock.patch.object`, does not reach capray's own calls.

The aliases are set on the finished class. That also works for a class that mypyc has compiled,
because only the instances of such a class reject new attributes.
"""

from __future__ import annotations

TYPE_CHECKING = False  # `import capray` is faster if it does not load the typing module.
if TYPE_CHECKING:
    from typing import Any

# A user's policy may have had a method of its own under one of these names before `Replica` did.
# The policy's calls of the old name must then still reach `Replica`.
NEW_IN_REPLICA = ("cancel_later", "describe_activity", "report_members")


def add_old_members(cls: Any, renamed: dict[str, str]) -> None:
    """Add the old names in `renamed` to `cls` and its subclasses. A second call does no harm."""
    if all(old in vars(cls) for old in renamed):
        return
    methods = {old: new for old, new in renamed.items() if callable(getattr(cls, new, None))}
    for old in renamed.keys() - methods.keys():
        setattr(cls, old, forwarding_property(renamed[old]))
    for old, new in methods.items():
        setattr(cls, old, next(vars(base)[new] for base in cls.__mro__ if new in vars(base)))
    if not methods:
        return
    own_hook = vars(cls).get("__init_subclass__")

    def init_subclass(subclass: Any, /, **options: Any) -> None:
        link_overrides(subclass, methods)
        if own_hook is not None:
            own_hook.__get__(None, subclass)(**options)
        else:
            super(cls, subclass).__init_subclass__(**options)

    cls.__init_subclass__ = classmethod(init_subclass)
    subclasses = cls.__subclasses__()
    while subclasses:
        link_overrides(subclass := subclasses.pop(), methods)
        subclasses += subclass.__subclasses__()


def link_overrides(subclass: type, methods: dict[str, str]) -> None:
    """Define each method that `subclass` overrides under one of its names under the other too."""
    # Both names are the same function. If the old name forwarded to the current name instead, an
    # old override that calls `super().old_name()` would call itself without end.
    is_built_in = subclass.__module__.startswith("capray.")
    for old, new in methods.items():
        # The override may come from a mixin, which is no subclass and so has only one of the names.
        own = next(names for names in map(vars, subclass.__mro__) if old in names or new in names)
        if old in own and new not in own:
            setattr(subclass, new, own[old])
        elif old not in own and (is_built_in or new not in NEW_IN_REPLICA):
            setattr(subclass, old, own[new])


def forwarding_property(name: str) -> property:
    """Return a property that reads and sets the attribute `name`."""
    return property(lambda it: getattr(it, name), lambda it, value: setattr(it, name, value))
