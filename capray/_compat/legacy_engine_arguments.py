"""Let released programs pass engine options as separate arguments instead of an `EngineConfig`.

The module also keeps the arguments with which `capray.addons.choose.trials` offered the process pool.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import wraps
from inspect import Parameter, Signature, signature
from typing import Any, TypeVar

import msgspec

from capray.ray_actors.engines import process_pool
from capray.ray_actors.engines.engine import EngineConfig
from capray.ray_actors.jobs.trial_jobs import JobResult, JobTuple, Then

T = TypeVar("T")


def parts_too(*places: str) -> Callable[[Callable[..., T]], Callable[..., T]]:
    """Return a decorator that lets a function take the fields of its `where` argument one by one.

    The fields can be passed by name, or by position in the order `places`, starting at `where`.
    """

    def decorated(function: Callable[..., T]) -> Callable[..., T]:
        arguments = signature(function).parameters
        first, usual = list(arguments).index("where"), arguments["where"].default
        by_parts = Signature([Parameter(name, Parameter.POSITIONAL_OR_KEYWORD) for name in places])

        @wraps(function)
        def called(*args: Any, **named: Any) -> T:
            if "where" in named or isinstance(next(iter(args[first:]), None), EngineConfig):
                return function(*args, **named)
            others = {name: named.pop(name) for name in [*arguments][:first] if name in named}
            named = dict(by_parts.bind_partial(*args[first:], **named).arguments)
            parts = {
                name: named.pop(name) for name in EngineConfig.__struct_fields__ if name in named
            }
            where = msgspec.structs.replace(usual, **parts)
            return function(*args[:first], **others, where=where, **named)

        return called

    return decorated


def spread(jobs: Sequence[JobTuple], reduce: Then | None = None) -> Iterator[JobResult]:
    """Run jobs on all CPU cores. By default, `reduce` computes the metrics of `capray choose`."""
    from capray.addons.choose.trials import measure_candidate_trial

    return process_pool.run_in_process_pool(jobs, reduce or measure_candidate_trial)
