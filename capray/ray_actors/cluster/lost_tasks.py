"""Find the Ray tasks that a dead machine has taken with it, and keep new tasks from waiting for it.

If a machine freezes or loses its network, the head declares it dead after about a minute, but Ray
fails the machine's tasks only when their connections time out, five minutes later. Ray does not tell
the driver where a task runs, so each worker stores the number of its current task on the head.
Running every pending task again instead would discard long trials on the healthy machines.
"""

import hashlib
import secrets
from collections.abc import Collection
from typing import Any

import ray

from capray.ray_actors.cluster.ray_internals import delete_from_head, read_from_head, store_on_head


class TaskLocations:
    """The machines on which the tasks of one run have started. Each task receives a copy."""

    def __init__(self) -> None:
        self.prefix = f"tasks/{secrets.token_hex(8)}/"

    def report_start(self, task_number: int) -> None:
        """Store on the head that this worker has started the task `task_number`."""
        context = ray.get_runtime_context()
        location = f"{task_number} {context.get_node_id()}"
        store_on_head(self.prefix + context.get_worker_id(), location.encode())

    def read(self) -> dict[int, str]:
        """Return a map from task numbers to Ray's ids of the machines on which the tasks started.

        The map has only the latest task of each worker.
        """
        locations = (value.decode().split() for value in read_from_head(self.prefix))
        return {int(task_number): machine for task_number, machine in locations}

    def delete(self) -> None:
        """Remove what the workers have stored, because the head outlives the run."""
        delete_from_head(self.prefix)


def options_after_deaths(dead_machines: Collection[str]) -> dict[str, Any]:
    """Return Ray options that keep a new task from waiting for the `dead_machines`.

    Ray groups tasks by their options. It requests no more workers for a group while enough of the
    group's requests are unanswered, even if they went to a dead machine. The returned label
    selector matches every machine but changes with each death, so new tasks form a new group.
    """
    if not dead_machines:
        return {}
    no_machine = hashlib.sha256(" ".join(sorted(dead_machines)).encode()).hexdigest()[:16]
    return {"label_selector": {"ray.io/node-id": f"!{no_machine}"}}
