"""A laptop beside a Ray cluster that accepts `ray://` and jobs, on the hosts of `host_lab.py`.

Only the laptop has capray and the user's files. The head has no CPUs.
"""

import json
import shutil
from contextlib import contextmanager
from importlib.util import find_spec
from pathlib import Path

import capray
from capray.ray_actors.cluster.worker_code import UNSENT_FILES
from support.host_lab import (
    HEAD_ADDRESS,
    HostLab,
    create_environment_without_capray,
    require_separate_hosts,
    skip_unless_in_ci,
)

CLIENT_ADDRESS = "ray://10.77.0.1:10001"
JOBS_ADDRESS = "http://10.77.0.1:8265"
RAY_COMMAND = ("-m", "ray.scripts.scripts")
# Not every kernel can delay packets, so this program forwards the laptop's port with a delay.
RELAY = """
import asyncio, sys
port, delay_s = int(sys.argv[1]), float(sys.argv[2])

async def forward(reader, writer):
    later = asyncio.get_running_loop().call_later
    try:
        while data := await reader.read(1 << 20):
            later(delay_s, writer.write, data)
    finally:
        later(delay_s, writer.close)

async def serve(reader, writer):
    from_head, to_head = await asyncio.open_connection("10.77.0.1", 10001)
    await asyncio.gather(forward(reader, to_head), forward(from_head, writer), return_exceptions=True)

async def main():
    server = await asyncio.start_server(serve, "127.0.0.1", port)
    print("The relay is ready.")
    await server.serve_forever()

asyncio.run(main())
"""
POLICY = """
import json
from pathlib import Path
from typing import Any
from capray.replica import Message, Replica

class Write(Message, frozen=True):
    key: str
    value: Any

class Gossip(Replica):
    MESSAGES = (Write,)

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.data = {}
        self.shares = json.loads(Path(__file__).with_name("tuning.json").read_text())["shares"]

    def on_request(self, request):
        if request.f == "write":
            self.data[request.key] = request.value
            if self.shares:
                self.send_all((1 - self.node,), Write(request.key, request.value))
        self.reply(request.id, "ok", self.data.get(request.key))

    def on_message(self, src, write):
        self.data[write.key] = write.value
"""
# A trial pauses only on the cluster, so that the laptop computes the expected digest quickly.
EXPERIMENT = """
import socket, time
import capray

def pause(record):
    time.sleep(0 if socket.gethostname() == "laptop" else 0.5)
    return {"operations_seen": len(record.history)}

def build_sweep(small=False, seeds=2):
    return capray.Sweep(
        name="own",
        variants=[capray.Variant(label="mine", policy="mydb:Gossip")],
        grids=[capray.Grid(nodes=[2], durations=["1s"])],
        base={"workload": {"rate": 4, "keys": 2}, "quiet": "100ms"},
        measures=[f"{__name__}:pause"],
        at="1s",
        after="1s",
        seeds=seeds,
    )

if __name__ == "__main__":
    capray.run_sweep_script(build_sweep, "The user's own policy")
"""
PROJECT = {"mydb.py": POLICY, "tuning.json": '{"shares": true}', "experiment.py": EXPERIMENT}
# Like a notebook, this program runs one cell after another, and keeps the errors' tracebacks.
KERNEL = """
import signal, sys, capray
from capray.sweep.running.progress import ProgressLine
from experiment import build_sweep

def sweep(out, seeds=2, **options):
    capray.run_sweep(build_sweep(seeds=seeds), out, progress=ProgressLine(print), **options)

signal.signal(signal.SIGINT, signal.default_int_handler)
errors = []
while cell := sys.stdin.readline().strip():
    try:
        exec(cell)
    except (capray.InputError, KeyboardInterrupt) as error:
        errors.append(error)
        print(f"{type(error).__name__}: {error}")
    print("The cell has ended.")
"""


def require_remote_lab():
    """Skip the calling test if this machine cannot build the lab, or fail the test if CI=true."""
    require_separate_hosts()
    if not (find_spec("grpc") and find_spec("aiohttp_cors")):
        skip_unless_in_ci("The tests of ray:// and of jobs need capray's extra `cluster`.")


class Notebook:
    """A context manager for a Python process on `host`, which runs cells of one line."""

    def __init__(self, host, **variables):
        self.program = host.start("-c", KERNEL, **variables)
        self.earlier = 0  # The length of the earlier cells' output.

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        if self.program.process.poll() is None:
            self.start("")
        if not failure:
            self.program.finish()

    @property
    def output(self):
        return self.program.output[self.earlier :]

    def start(self, cell):
        self.earlier = len(self.program.output)
        self.program.process.stdin.write(f"{cell}\n".encode())

    def wait_for(self, text="The cell has ended."):
        """Wait until the running cell has printed `text`, and return the cell's output."""
        self.program.wait_until(lambda: text in self.output or "cell has ended" in self.output)
        assert text in self.output
        return self.output

    def run(self, cell):
        self.start(cell)
        return self.wait_for()


class RemoteLab(HostLab):
    """A context manager for a head, a worker with `cpus` CPUs, and a laptop with `PROJECT`."""

    def __init__(self, folder: Path, cpus: int = 2, accepts_jobs: bool = False):
        super().__init__(folder, cpus)
        self.accepts_jobs = accepts_jobs

    def _start_cluster(self):
        self.head, worker = (
            self.add_host(name, create_environment_without_capray(self.folder / f"{name}-python"))
            for name in ("head", "worker")
        )
        self.workers = [worker]
        self.laptop = self.add_host("laptop")
        self.laptop.write_files(PROJECT)
        options = {"gcs_server_port": 6379, "ray_client_server_port": 10001}
        if self.accepts_jobs:
            options |= {"include_dashboard": True, "dashboard_host": self.head.address}
            options |= {"dashboard_port": 8265, "dashboard_agent_listen_port": 7004}
        self.head.start_ray(0, **options).wait_for_output("The node is ready.")
        node = worker.start_ray(self.cpus, gcs_address=HEAD_ADDRESS)
        node.wait_for_output("The node is ready.")
        node.wait_until(lambda: self.head.run_shell("ss -Hltn sport = 10001"))

    @contextmanager
    def broken_link(self, kind):
        """Let the laptop's packets be `dropped`, or its connections be `reset`, during the block."""
        verdict = {"dropped": "drop", "reset": "meta l4proto tcp reject with tcp reset"}[kind]
        self.cut_link(self.laptop, self.head, verdict)
        try:
            yield
        finally:
            for host in (self.laptop, self.head):
                host.run_shell("nft delete table ip lab")

    def distant_address(self, round_trip_ms):
        """Return an address at which the laptop reaches the head with this added round trip."""
        port = 20_000 + len(self.laptop.programs)
        relay = self.laptop.start("-c", RELAY, str(port), str(round_trip_ms / 2000))
        relay.wait_for_output("The relay is ready.")
        return f"ray://127.0.0.1:{port}"

    def local_digest(self, seeds):
        """Return the digest that the project's sweep has without Ray."""
        out = f"local-{seeds}"
        if not (self.laptop.home / out).exists():
            with Notebook(self.laptop) as notebook:
                notebook.run(f"sweep('{out}', {seeds}, engine='local')")
        return self.laptop.read_manifest(out)["digest"]

    def submit_job(self, name, *options):
        """Submit the project's script as the job `name`, and return the program that follows it."""
        package = self.laptop.home / "clone/capray"
        if not package.exists():
            unsent = shutil.ignore_patterns(*UNSENT_FILES, "experiments")
            shutil.copytree(capray.__path__[0], package, ignore=unsent)
            self.laptop.write_files({f"project/{file}": text for file, text in PROJECT.items()})
        # Unlike the manual's job, this one has no `pip`, because the hosts reach no package index.
        fields = json.dumps({"working_dir": "project", "py_modules": ["clone/capray"]})
        job = "--submission-id", name, "--runtime-env-json", fields, "--", "python", "experiment.py"
        return self.start_job_command("submit", *job, *options)

    def start_job_command(self, verb, *arguments):
        return self.laptop.start(*RAY_COMMAND, "job", verb, "--address", JOBS_ADDRESS, *arguments)
