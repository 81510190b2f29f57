"""Inspect a user's functions and settings, whose annotations Python evaluates only on demand."""

from annotationlib import Format
from collections.abc import Callable, Mapping
from functools import reduce
from inspect import Parameter, signature
from operator import or_
from types import GenericAlias, UnionType
from typing import Annotated, Any, TypeAliasType, get_args, get_origin

import msgspec


def parameters_of(function: Callable[..., Any]) -> Mapping[str, Parameter]:
    """Return a function's parameters, even if their types are imported only for a type checker."""
    return signature(function, annotation_format=Format.FORWARDREF).parameters


def expanded_fields(struct: type[msgspec.Struct]) -> list[Any]:
    """Return a struct's fields, with the value of each `type` alias in the place of its name."""
    return [
        msgspec.structs.replace(field, type=_expand(field.type))
        for field in msgspec.structs.fields(struct)
    ]


def _expand(kind: Any) -> Any:
    if isinstance(kind, TypeAliasType):
        return _expand(kind.__value__)
    if isinstance(alias := get_origin(kind), TypeAliasType):  # such as `Many[int]`
        return _expand(_substitute(alias, get_args(kind)))
    if get_origin(kind) is Annotated:
        inner, *metadata = get_args(kind)
        return Annotated[_expand(inner), *metadata]
    return reduce(or_, map(_expand, get_args(kind))) if isinstance(kind, UnionType) else kind


def _substitute(alias: TypeAliasType, arguments: tuple[Any, ...]) -> Any:
    """Return the value of a generic alias with `arguments` in the place of its type parameters."""
    by_parameter = dict(zip(alias.__type_params__, arguments))
    # A list has the parameters of its item in the order of their use, even if the item is only `T`.
    wrapped: Any = GenericAlias(list, alias.__value__)
    used = tuple(by_parameter[it] for it in wrapped.__parameters__)
    return get_args(wrapped[used] if used else wrapped)[0]
