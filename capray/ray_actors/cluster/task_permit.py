"""Make the queued Ray tasks of a run return at once when the driver no longer needs them.

capray never calls `ray.cancel`. If a task's reply arrives during that call, Ray deletes the task and
then aborts the driver for completing an unknown task (`NormalTaskSubmitter::CancelTask` in Ray 2.61).
Instead, the driver keeps a key on the head while it wants its tasks, and each task looks for that
key before it begins. A task that has already begun runs to its end.
"""

import secrets
from collections.abc import Callable
from functools import partial
from typing import Any

import ray

from capray.ray_actors.cluster.ray_internals import (
    delete_from_head,
    is_missing_from_head,
    store_on_head,
)


class TaskPermit:
    """The key on the head that lets the tasks of one run begin."""

    def __init__(self) -> None:
        self.key = ""

    def guard(self, function: Callable[..., Any]) -> Callable[..., Any]:
        """Return a task's function that calls `function`, or returns None after `revoke`."""
        if not self.key:
            self.key = f"permits/{secrets.token_hex(8)}"
            store_on_head(self.key, b"wanted")
        return partial(_call_unless_revoked, self.key, function)

    def revoke(self) -> None:
        """Keep the functions that `guard` has returned so far from beginning their work."""
        key, self.key = self.key, ""
        if key and ray.is_initialized():  # After Ray's shutdown, a call would start Ray again.
            delete_from_head(key)


def _call_unless_revoked(key: str, function: Callable[..., Any], *arguments: Any) -> Any:
    return None if is_missing_from_head(key) else function(*arguments)
