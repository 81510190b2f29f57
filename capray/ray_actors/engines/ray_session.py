"""Start or join Ray when an engine first needs it.

This module imports Ray only when it connects, because the import takes about a second.
"""

import sys
from collections.abc import Callable, Generator, Iterable, Iterator, Sized
from typing import Any, Self
from weakref import WeakSet

from capray.errors import InputError, TrialsFailed, print_note, warn_input
from capray.ray_actors.cluster.ray_address import LOCAL_ADDRESS, resolve_address
from capray.ray_actors.jobs.trial_jobs import JobResult, Site


def _is_connected_to_ray() -> bool:
    """Return whether this process is connected to Ray, without importing Ray."""
    ray = sys.modules.get("ray")
    return ray is not None and bool(ray.is_initialized())


class RaySession:
    """An engine's use of the connection to Ray, which lasts from `connect` until `__exit__`."""

    def __init__(
        self, address: str | None, dashboard: bool, show_status: Callable[[str], None] | None
    ) -> None:
        """Store the options for `start_ray`, without connecting to Ray yet.

        `show_status` receives the state of the cluster, as a text for the progress line.
        """
        self.address = address
        self.dashboard = dashboard
        self.show_status = show_status
        self.timed_out = False  # Whether Ray's start timed out, so that trials run locally.
        self.runs: WeakSet[Generator[JobResult]] = WeakSet()
        self.stored_rows: Sized | None = None  # The trials that the caller has stored so far.
        self.used_cluster = ""  # The address, once trials have gone to a running cluster.
        self.is_connected = False
        self._cluster_address = ""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        """Release this session's use of the connection to Ray.

        If a lost `ray://` link or a head node with the wrong code has caused `error`, an InputError
        that explains this is raised instead.
        """
        if not self.is_connected:
            return
        from capray.ray_actors.cluster.connection_owner import CONNECTION

        self.is_connected = False
        is_explained = isinstance(error, InputError | TrialsFailed)
        CONNECTION.remove_session(self, None if is_explained else error)
        if isinstance(error, ImportError):  # The head may have failed to unpickle a task's result.
            from capray.ray_actors.cluster.worker_code import verify_head_of_client

            verify_head_of_client()

    def follow_run(
        self, run: Generator[JobResult], sites: dict[int, Site]
    ) -> Iterator[tuple[JobResult, Site]]:
        """Yield each result of `run` together with the place where its job ran.

        The run is also registered, so that `stop_runs` can end it early.
        """
        self.runs.add(run)
        self.used_cluster = self._cluster_address
        # A job has no site if every process that tried to run it died.
        return ((result, sites.pop(result.key, Site("tasks"))) for result in run)

    def stop_runs(self) -> None:
        """End the unfinished runs, each of which then withdraws its work on the cluster.

        Garbage collection would not end them, because a notebook keeps an interrupt's traceback.
        """
        for run in list(self.runs):
            run.close()

    def join_running_cluster(self) -> None:
        """Connect now if the trials will run on an existing Ray, and otherwise do nothing.

        A wrong address then fails before the caller has written any file.
        """
        was_connected = _is_connected_to_ray()
        if was_connected and self.dashboard and self.address in (None, LOCAL_ADDRESS):
            warn_input("--dashboard has no effect, because this program has already started Ray.")
        if was_connected or resolve_address(self.address) != LOCAL_ADDRESS:
            self.connect()

    def connect(self) -> None:
        """Start or join Ray as `start_ray` does. Raises InputError if that is impossible."""
        from capray.ray_actors.cluster.connection_owner import CONNECTION
        from capray.ray_actors.cluster.ray_cluster import start_ray

        # A lost link must end the session, whose actors would not exist on a new connection.
        if self.is_connected and (CONNECTION.link or _is_connected_to_ray()):
            return
        start_ray(self.address, self.dashboard)
        CONNECTION.add_session(self)
        self.is_connected = True
        self._cluster_address = CONNECTION.cluster_address()

    def map_in_tasks(
        self, function: Callable[..., Any], arguments: Iterable[tuple[Any, ...]]
    ) -> Iterator[Any]:
        """Connect to Ray, call `function` in a task for each tuple, and yield the results."""
        from capray.ray_actors.jobs.tasks import map_in_tasks

        self.connect()
        for result in map_in_tasks(function, arguments, self.show_status):
            self.used_cluster = self._cluster_address
            yield result

    def try_to_connect(self) -> bool:
        """Connect to Ray, and return whether that succeeded.

        If Ray's start times out, a note is printed, and later calls do not try again. Other errors
        propagate.
        """
        from capray.ray_actors.cluster.ray_cluster import RayStartTimeout

        try:
            if not self.timed_out:
                self.connect()
        except RayStartTimeout:
            self.timed_out = True
            print_note("Ray did not start in time, so the trials run locally without Ray.")
        return not self.timed_out
