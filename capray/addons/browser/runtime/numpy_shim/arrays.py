"""A pure-Python `ndarray`, stored as a flat list with a stride for each axis.

As in numpy, a slice or a row is a view, so changing it also changes the original array.
"""

import builtins
import math
import operator
from collections.abc import Callable, Iterator, Sequence
from itertools import compress, repeat
from typing import Any, Literal

Shape = tuple[int, ...]
Kind = Callable[[Any], Any]  # bool, int or float


class ndarray:
    """A view of the list `base` that begins at index `start` and has the strides `steps`. The
    default strides are row-major.
    """

    __slots__ = ("base", "shape", "start", "steps")

    def __init__(
        self,
        base: list[Any],
        shape: Shape | None = None,
        steps: Shape | None = None,
        start: int = 0,
    ) -> None:
        self.base, self.start = base, start
        self.shape = (len(base),) if shape is None else shape
        self.steps = _row_by_row(self.shape) if steps is None else steps

    def __class_getitem__(cls, _: object) -> type[ndarray]:
        return cls

    @property
    def ndim(self) -> int:
        return len(self.shape)

    @property
    def size(self) -> int:
        return math.prod(self.shape)

    @property
    def T(self) -> ndarray:
        return ndarray(self.base, self.shape[::-1], self.steps[::-1], self.start)

    def __len__(self) -> int:
        return self.shape[0]

    def __iter__(self) -> Iterator[Any]:
        return iter(self.values()) if self.ndim == 1 else (self[row] for row in range(len(self)))

    def __bool__(self) -> bool:
        (only,) = self.values()
        return bool(only)

    def values(self) -> list[Any]:
        """Return all elements in row-major order as a new list."""
        if self.steps == _row_by_row(self.shape):
            return self.base[self.start : self.start + self.size]
        return list(map(self.base.__getitem__, _sums(self.start, _offsets(self))))

    def tolist(self) -> list[Any]:
        return self.values() if self.ndim == 1 else [row.tolist() for row in self]

    def copy(self) -> ndarray:
        return ndarray(self.values(), self.shape)

    def astype(self, kind: Kind) -> ndarray:
        return ndarray(list(map(kind, self.values())), self.shape)

    def reshape(self, *shape: int) -> ndarray:
        """Return a copy with another shape, in which one length may be -1."""
        known = -math.prod(shape)
        return ndarray(self.values(), tuple(self.size // known if n < 0 else n for n in shape))

    def take(self, indices: Any, mode: Literal["clip"]) -> Any:
        values = self.values()
        return each(lambda index: values[min(max(index, 0), len(values) - 1)], indices)

    def sort(self) -> None:
        self[:] = sorted(self)

    def diagonal(self) -> ndarray:
        return ndarray(self.base, (min(self.shape),), (sum(self.steps),), self.start)

    def nonzero(self) -> tuple[ndarray, ...]:
        flat = list(compress(range(self.size), self.values()))
        axes = zip(_row_by_row(self.shape), self.shape)
        return tuple(ndarray([at // step % length for at in flat]) for step, length in axes)

    def __getitem__(self, at: Any) -> Any:
        if type(at) is int and len(self.shape) == 1:
            return self.base[self.start + self.steps[0] * _within(at, self.shape[0])]
        if self.ndim == 1 and isinstance(at, ndarray) and at.shape == self.shape and _is_mask(at):
            return ndarray(list(compress(self.values(), at.values())))
        view, chosen = _indexed(self, at)
        if not chosen:
            return view if view.shape else view.base[view.start]
        places, shape = _chosen_places(view, chosen)
        return ndarray(list(map(self.base.__getitem__, places)), shape)

    def __setitem__(self, at: Any, value: Any) -> None:
        view, chosen = _indexed(self, at)
        places, shape = _chosen_places(view, chosen)
        kind = type(self.base[0]) if self.base else int
        for place, element in zip(places, _spread(asarray(value), shape)):
            self.base[place] = kind(element)

    def lines(self, axis: int) -> list[list[Any]]:
        """Return the elements along `axis` as one list for each position on the other axes."""
        offsets = _offsets(self)
        along = offsets.pop(axis)
        return [[self.base[first + on] for on in along] for first in _sums(self.start, offsets)]

    def _reduce(self, does: Callable[[Any], Any], axis: int | None, initial: Any = None) -> Any:
        more = [] if initial is None else [initial]
        if axis is None or self.ndim == 1:
            return does(self.values() + more)
        shape = list(self.shape)
        del shape[axis]
        return ndarray([does(line + more) for line in self.lines(axis)], tuple(shape))

    def max(self, axis: int | None = None, initial: Any = None) -> Any:
        return self._reduce(max, axis, initial)

    def min(self, axis: int | None = None, initial: Any = None) -> Any:
        return self._reduce(min, axis, initial)

    def sum(self, axis: int | None = None, dtype: Kind | None = None) -> Any:
        return self._reduce(sum, axis)

    def any(self, axis: int | None = None) -> Any:
        return self._reduce(any, axis)

    def all(self, axis: int | None = None) -> Any:
        return self._reduce(all, axis)

    def argmax(self, axis: int | None = None) -> Any:
        return self._reduce(lambda line: line.index(max(line)), axis)

    def argmin(self, axis: int | None = None) -> Any:
        return self._reduce(lambda line: line.index(min(line)), axis)

    def __invert__(self) -> ndarray:
        return self.astype(operator.not_ if _is_mask(self) else operator.invert)

    def __neg__(self) -> ndarray:
        return self.astype(operator.neg)

    def __abs__(self) -> ndarray:
        return self.astype(builtins.abs)


def asarray(given: Any, dtype: Kind | None = None) -> ndarray:
    """Convert a scalar or nested sequences to an array, as `numpy.asarray` does."""
    if not isinstance(given, ndarray):
        values, shape = [given], list[int]()
        while values and isinstance(values[0], (list, tuple, range, ndarray)):
            shape.append(len(values[0]))
            values = [element for part in values for element in part]
        given = ndarray(values, tuple(shape))
    converted: ndarray = given if dtype is None else given.astype(dtype)
    return converted


def each(does: Callable[..., Any], *given: Any) -> Any:
    """Apply the function `does` element by element, with numpy's broadcasting of the arguments."""
    arrays = [asarray(argument) for argument in given]
    shape = _common_shape(arrays)
    if not shape:
        return does(*given)
    columns = [_spread(array, shape) if array.shape else repeat(array.base[0]) for array in arrays]
    return ndarray(list(map(does, *columns)), shape)


def _row_by_row(shape: Shape) -> Shape:
    if len(shape) == 1:
        return (1,)
    return tuple(math.prod(shape[axis + 1 :]) for axis in range(len(shape)))


def _is_mask(array: ndarray) -> bool:
    return bool(array.base) and type(array.base[0]) is bool


def _within(index: int, length: int) -> int:
    if not -length <= index < length:
        raise IndexError(f"index {index} is out of bounds for an axis of {length}")
    return index % length


def _offsets(array: ndarray) -> list[Sequence[int]]:
    """Return for each axis the offsets of its positions in the array's base list."""
    return [
        range(0, length * step, step) if step else [0] * length
        for length, step in zip(array.shape, array.steps)
    ]


def _sums(start: int, offsets: Sequence[Sequence[int]]) -> list[int]:
    """Return `start` plus each combination of one offset from every axis, in row-major order."""
    places = [start]
    for axis in offsets:
        places = [place + on for place in places for on in axis]
    return places


def _common_shape(arrays: Sequence[ndarray]) -> Shape:
    lengths: list[int] = []
    for back in range(1, 1 + max(array.ndim for array in arrays)):
        longer = {array.shape[-back] for array in arrays if array.ndim >= back} - {1}
        lengths.insert(0, max(longer, default=1))
    return tuple(lengths)


def _spread(array: ndarray, shape: Shape) -> list[Any]:
    """Broadcast an array to `shape`, and return its elements in row-major order."""
    if array.shape == shape:
        return array.values()
    lacks = len(shape) - array.ndim
    if lacks < 0 or any(own not in (1, full) for own, full in zip(array.shape, shape[lacks:])):
        raise ValueError(f"shape {array.shape} cannot be broadcast to {shape}")
    steps = [step if length > 1 else 0 for length, step in zip(array.shape, array.steps)]
    return ndarray(array.base, shape, (*[0] * lacks, *steps), array.start).values()


def _indexed(array: ndarray, at: Any) -> tuple[ndarray, dict[int, ndarray]]:
    """Apply the integers, slices and Nones of an index (basic indexing). Return the resulting view,
    and the index arrays that remain to be applied, keyed by the view's axis.
    """
    parts: list[Any] = []
    for part in at if type(at) is tuple else (at,):
        part = asarray(part) if isinstance(part, (list, range)) else part
        parts += part.nonzero() if isinstance(part, ndarray) and _is_mask(part) else (part,)
    axes, start = list(zip(array.shape, array.steps)), array.start
    kept, chosen = list[tuple[int, int]](), {}
    for part in parts:
        length, step = (1, 0) if part is None else axes.pop(0)
        if isinstance(part, int):
            start += step * _within(part, length)
            continue
        if isinstance(part, slice):
            some = range(length)[part]
            start += step * some.start if some else 0
            length, step = len(some), step * some.step
        elif part is not None:
            chosen[len(kept)] = part
        kept.append((length, step))
    kept += axes
    shape, steps = tuple(length for length, _ in kept), tuple(step for _, step in kept)
    return ndarray(array.base, shape, steps, start), chosen


def _chosen_places(view: ndarray, chosen: dict[int, ndarray]) -> tuple[list[int], Shape]:
    """Apply index arrays to a view (advanced indexing). Return the positions of the selected
    elements in the base list, and the shape of the result.
    """
    offsets = _offsets(view)
    if not chosen:
        return _sums(view.start, offsets), view.shape
    first, last = min(chosen), max(chosen) + 1
    if last - first != len(chosen):
        raise IndexError("the stand-in for numpy takes arrays as an index only side by side")
    shape = _common_shape(list(chosen.values()))
    apart = [map(offsets[axis].__getitem__, _spread(at, shape)) for axis, at in chosen.items()]
    offsets[first:last] = [list(apart[0] if len(apart) == 1 else map(sum, zip(*apart)))]
    return _sums(view.start, offsets), (*view.shape[:first], *shape, *view.shape[last:])


def _divide(dividend: float, divisor: float) -> float:
    if divisor:
        return dividend / divisor
    return math.copysign(math.inf, dividend) if dividend else math.nan


def _add_operator(name: str, does: Callable[[Any, Any], Any]) -> None:
    def in_place(array: ndarray, other: Any) -> ndarray:
        array[:] = each(does, array, other)
        return array

    setattr(ndarray, f"__{name}__", lambda array, other: each(does, array, other))
    setattr(ndarray, f"__r{name}__", lambda array, other: each(does, other, array))
    setattr(ndarray, f"__i{name}__", in_place)


_OPERATORS = "add sub mul floordiv mod pow and or xor rshift lshift lt le gt ge eq ne"
for _name in _OPERATORS.split():
    _add_operator(_name, getattr(operator, f"__{_name}__"))
_add_operator("truediv", _divide)
