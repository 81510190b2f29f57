"""Tell the user which Ray cluster a sweep has used, and where a Ray job has stored its results.

Neither fact goes into the results, because users share those and an address can be private.
"""

import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from capray.errors import print_note, quote
from capray.ray_actors.cluster.ray_job import is_in_uploaded_folder, is_ray_job
from capray.ray_actors.engines.ray_session import RaySession


@contextmanager
def report_cluster_use(session: RaySession | None, directory: Path) -> Iterator[None]:
    """Wrap the run of a sweep, and print notes on its Ray cluster and its results directory.

    Before the `with` block, a note warns if `directory` lies in Ray's temporary working directory.
    After it, notes name the cluster that was used and, in a Ray job, the directory.
    """
    place = f"{quote(str(directory.resolve()))} on the machine {socket.gethostname()}"
    if is_in_uploaded_folder(directory):
        print_note(
            f"The results go to {place}. That is Ray's temporary working directory, which Ray may "
            "delete and which changes with every edit of your files. To keep the results and resume "
            "from them, give --out an absolute path."
        )
    yield
    if session is not None and session.used_cluster:
        print_note(f"The trials ran on the Ray cluster at {session.used_cluster}.")
    if is_ray_job():
        print_note(f"The job's results are in {place}.")
