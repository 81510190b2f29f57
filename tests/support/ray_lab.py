"""A Ray cluster of several raylets on this machine, whose drivers run as processes of their own.

The head has no CPUs, like that of an idle autoscaling cluster. It starts neither a dashboard nor an
autoscaler, because Ray's usage reporter would contact the metadata services of cloud providers.
"""

import os
import subprocess
import sys
import time
from pathlib import Path
from unittest.mock import patch

import ray
from ray.autoscaler.v2.sdk import get_cluster_status
from ray.cluster_utils import Cluster

from capray import Results
from capray.ray_actors.cluster.ray_internals import omit_unused_ray_processes

PATIENCE_S = 240
OBJECT_STORE = {"object_store_memory": 100_000_000}


class Driver:
    """A Python program that stores its results in `folder / "out"`."""

    def __init__(self, folder: Path, arguments, variables):
        folder.mkdir()
        self.results = Results(folder / "out")
        self.log = folder / "log"
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                [sys.executable, *map(str, arguments)],
                cwd=folder,
                env=os.environ | variables,
                stdout=log,
                stderr=log,
            )

    @property
    def output(self):
        return self.log.read_text()

    @property
    def rows(self):
        path = self.results.trials_path
        return path.read_bytes().count(b"\n") if path.exists() else 0

    def wait_until(self, condition):
        deadline = time.monotonic() + PATIENCE_S
        while not condition():
            assert self.process.poll() is None, self.output
            assert time.monotonic() < deadline, self.output
            time.sleep(0.2)

    def finish(self, exit_code=0):
        """Wait for the program to end with `exit_code`, and return its manifest, if it has one."""
        assert self.process.wait(PATIENCE_S) == exit_code, self.output
        assert "Traceback" not in self.output
        return self.results.manifest() if self.rows else {}


class Lab:
    """The cluster. This process joins it to observe it and to act as another user's job."""

    def __init__(self, folder: Path):
        head = {"num_cpus": 0, "include_dashboard": False, "no_monitor": True, **OBJECT_STORE}
        with omit_unused_ray_processes():
            self.cluster = Cluster(initialize_head=True, head_node_args=head)
        self.address = self.cluster.address
        self.folder = folder
        self.drivers = []
        ray.init(address=self.address, log_to_driver=False, logging_level="ERROR")

    def add_machine(self, cpus, memory=4_000_000_000):
        # Ray numbers the raylets' sockets up to this limit, which is otherwise 20.
        with patch("tempfile.TMP_MAX", 1000):
            return self.cluster.add_node(num_cpus=cpus, memory=memory, **OBJECT_STORE)

    def kill_machine(self, machine):
        self.cluster.remove_node(machine, allow_graceful=False)

    def start(self, *arguments, **variables):
        self.drivers.append(Driver(self.folder / str(len(self.drivers)), arguments, variables))
        return self.drivers[-1]

    def demand(self):
        """Return each bundle of resources that an autoscaler would see as pending."""
        demands = get_cluster_status(self.address).resource_demands
        pending = demands.ray_task_actor_demand + demands.placement_group_demand
        return [
            it.bundle for one in pending for it in one.bundles_by_count for _ in range(it.count)
        ]

    def machines_that_had_actors(self):
        return {actor["Address"]["NodeID"] for actor in ray._private.state.actors().values()}

    def empty(self):
        """Stop all drivers and remove all machines but the head."""
        for driver in self.drivers:
            driver.process.kill()
            driver.process.wait()
        for machine in list(self.cluster.worker_nodes):
            self.cluster.remove_node(machine)
        deadline = time.monotonic() + PATIENCE_S
        while ray.cluster_resources().get("CPU") or self.demand():
            assert time.monotonic() < deadline, self.demand()
            time.sleep(0.2)

    def close(self):
        ray.shutdown()
        self.cluster.shutdown()
