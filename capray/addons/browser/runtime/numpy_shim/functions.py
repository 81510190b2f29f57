"""Pure-Python versions of the numpy functions that capray needs to record animations and compute
metrics. In the browser, this module is imported as `numpy`.
"""

import builtins
import math
import operator
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Sequence
from contextlib import nullcontext
from itertools import accumulate, pairwise
from typing import Any

from capray.addons.browser.runtime.numpy_shim.arrays import Kind, Shape, asarray, each, ndarray

NDArray = ndarray
int32 = int64 = intp = uint64 = int
float64, bool_ = float, bool


class _Ufunc:
    """The replacement for a function such as `numpy.maximum`, with `accumulate` and `at`."""

    def __init__(self, does: Callable[[Any, Any], Any]) -> None:
        self.does = does

    def __call__(self, one: Any, other: Any, out: ndarray | None = None) -> Any:
        chosen = each(self.does, one, other)
        if out is None:
            return chosen
        out[:] = chosen
        return out

    def accumulate(self, given: ndarray) -> ndarray:
        rows = accumulate(given, self.does if given.ndim == 1 else self)
        return ndarray(asarray(list(rows)).values(), given.shape)

    def at(self, given: ndarray, indices: ndarray, values: ndarray) -> None:
        for index, value in zip(indices, values, strict=True):
            place = given.start + given.steps[0] * range(len(given))[index]
            given.base[place] = self.does(given.base[place], value)


maximum, minimum, add = _Ufunc(max), _Ufunc(min), _Ufunc(operator.add)


# ---- Array creation ------------------------------------------------------------------------------
def array(given: Any, dtype: Kind | None = None) -> ndarray:
    return asarray(given, dtype).copy()


ascontiguousarray = array


def full(shape: int | Shape, value: Any, dtype: Kind | None = None) -> ndarray:
    shape = (shape,) if isinstance(shape, int) else tuple(shape)
    return ndarray([value if dtype is None else dtype(value)] * math.prod(shape), shape)


def zeros(shape: int | Shape, dtype: Kind = float) -> ndarray:
    return full(shape, 0, dtype)


def ones(shape: int | Shape, dtype: Kind = float) -> ndarray:
    return full(shape, 1, dtype)


def arange(*ends: int, dtype: Kind | None = None) -> ndarray:
    return asarray(range(*ends), dtype)


def fromiter(given: Iterable[Any], dtype: Kind, count: int = -1) -> ndarray:
    return ndarray(list(map(dtype, given)))


def frombuffer(given: bytes, dtype: Kind) -> ndarray:
    """Convert bytes to a Boolean array with one element for each byte. Other types are rejected."""
    if dtype is not bool:
        raise TypeError("the stand-in for numpy reads bytes as flags only")
    return fromiter(given, bool)


def concatenate(parts: Sequence[Any]) -> ndarray:
    arrays = [asarray(part) for part in parts]
    values = [element for part in arrays for element in part.values()]
    return ndarray(values, (sum(map(len, arrays)), *arrays[0].shape[1:]))


def append(given: Any, more: Any) -> ndarray:
    return ndarray(asarray(given).values() + asarray(more).values())


def repeat(given: ndarray, counts: Any) -> ndarray:
    return ndarray(
        [
            element
            for some in each(lambda element, n: [element] * n, given, counts)
            for element in some
        ]
    )


def array_split(given: ndarray, count: int) -> list[ndarray]:
    each_has, longer = builtins.divmod(len(given), count)
    ends = [part * each_has + min(part, longer) for part in range(count + 1)]
    return [given[begin:end] for begin, end in pairwise(ends)]


# ---- Sorting and searching -----------------------------------------------------------------------
def sort(given: Any, axis: int | None = None) -> ndarray:
    """Sort a sequence, or with `axis=0` each column of a matrix."""
    if axis == 0:
        return asarray([sorted(column) for column in given.lines(0)]).T
    return ndarray(sorted(given))


def argsort(given: Any, kind: str = "stable") -> ndarray:
    values = list(given)
    return ndarray(sorted(range(len(values)), key=values.__getitem__))


def lexsort(keys: Sequence[ndarray]) -> ndarray:
    return argsort(zip(*reversed(keys)))


def unique(given: Any, return_inverse: bool = False) -> Any:
    values = ndarray(sorted(set(asarray(given).values())))
    return (values, searchsorted(values, given)) if return_inverse else values


def searchsorted(line: Any, values: Any, side: str = "left") -> Any:
    find, ordered = bisect_left if side == "left" else bisect_right, list(line)
    return each(lambda value: find(ordered, value), values)


# ---- Counting ------------------------------------------------------------------------------------
def shape(given: Any) -> Shape:
    return asarray(given).shape


def flatnonzero(given: Any) -> ndarray:
    return ndarray(asarray(given).values()).nonzero()[0]


def argwhere(given: ndarray) -> ndarray:
    return asarray(given.nonzero()).T


def count_nonzero(given: Any) -> int:
    return len(flatnonzero(given))


def any(given: Any, axis: int | None = None) -> Any:
    return asarray(given).any(axis)


def argmin(given: Any) -> Any:
    return asarray(given).argmin()


def bincount(given: Any, weights: ndarray | None = None, minlength: int = 0) -> ndarray:
    places = list(given)
    counts = [0 if weights is None else 0.0] * max(minlength, max(places, default=-1) + 1)
    for place, weight in zip(places, [1] * len(places) if weights is None else weights):
        counts[place] += weight
    return ndarray(counts)


def cumsum(given: Any) -> ndarray:
    return ndarray(list(accumulate(asarray(given).values(), initial=0))[1:])


def diff(given: Any, prepend: Any = None) -> ndarray:
    values = list(given) if prepend is None else [prepend, *given]
    return ndarray([later - earlier for earlier, later in pairwise(values)])


# ---- Element-wise functions ----------------------------------------------------------------------
def where(which: Any, one: Any, other: Any) -> Any:
    return each(lambda is_one, yes, no: yes if is_one else no, which, one, other)


def divmod(given: ndarray, divisor: int) -> tuple[Any, Any]:
    return each(operator.floordiv, given, divisor), each(operator.mod, given, divisor)


def clip(given: Any, low: float, high: float) -> Any:
    return minimum(maximum(given, low), high)


def frompyfunc(does: Callable[..., Any], *_: int) -> Callable[..., Any]:
    return lambda *arguments: each(does, *arguments)


def _log(x: float) -> float:
    if x == 0:
        return -math.inf
    return math.log(x) if x > 0 else math.nan


abs = frompyfunc(builtins.abs)
exp = frompyfunc(math.exp)
log = frompyfunc(_log)
rint = frompyfunc(lambda x: float(round(x)))


def interp(given: Any, at: Any, values: Any, left: float, right: float) -> Any:
    xs, ys = list(at), list(values)

    def between(x: float) -> Any:
        if x < xs[0]:
            return left
        if not x < xs[-1]:
            return right if x > xs[-1] else ys[-1]
        i = bisect_right(xs, x) - 1
        return (ys[i + 1] - ys[i]) / (xs[i + 1] - xs[i]) * (x - xs[i]) + ys[i]

    return each(between, given)


def errstate(**_: str) -> nullcontext[None]:
    return nullcontext()
