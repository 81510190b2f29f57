"""Fetch the results of finished Ray calls, in a single round trip if the cluster is distant."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

import ray
from ray.exceptions import RayError, RaySystemError

from capray.ray_actors.cluster.ray_internals import current_client
from capray.ray_actors.cluster.worker_starts import raise_if_ray_gave_up

_fetched: dict[Any, Any] = {}


@contextmanager
def fetch_together(finished: list[Any]) -> Iterator[None]:
    """Fetch the results of the `finished` calls in one round trip, and cache them for the block.

    `get_result` then reads them from the cache. Only a `ray://` connection needs this, so nothing
    is fetched on other connections.
    """
    if len(finished) > 1 and current_client() is not None:
        with suppress(RayError):  # Ray does not say which call has failed, so each is asked alone.
            _fetched.update(zip(finished, ray.get(finished)))
    try:
        yield
    finally:
        for call in finished:
            _fetched.pop(call, None)


def get_result(call: Any) -> Any:
    """Return the result of a Ray call or raise its error, as `ray.get` does.

    Raises InputError if Ray could not start a worker for the call.
    """
    try:
        return _fetched.pop(call) if call in _fetched else ray.get(call)
    except RaySystemError as error:
        raise_if_ray_gave_up(error)
        raise
