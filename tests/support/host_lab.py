"""A Ray cluster of separate hosts on one Linux machine. It needs root, iproute2 and nftables.

Each host has its own network, UTS, mount, IPC and PID namespaces, and so its own address, name,
processes, /tmp, /dev/shm and HOME. The workers have no capray, and cannot see the driver's files.
The hosts share a bridge in a further namespace. No namespace has a default route or a link to the
machine's network, and all of them end with their processes.

Ray must not even try to look beyond the hosts, so every process gets the variables of
`ray_isolation.py`. A head starts its API server only if it must accept jobs.
"""

import json
import os
import secrets
import shlex
import shutil
import signal
import subprocess
import sys
import sysconfig
import time
import venv
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

import capray
from support.ray_isolation import HOOK_FOLDER, offline_ray_variables

PATIENCE_S = 600
PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
PROGRAMS = ("unshare", "nsenter", "ip", "nft")
NAMESPACES = ("--net", "--uts", "--ipc", "--mount", "--pid")
VARIABLES = {
    "PATH": PATH,
    "GRPC_ENABLE_FORK_SUPPORT": "0",  # With it, the server of a ray:// client can die as it starts.
    "HOME": "/tmp/home",
    "PYTHONUNBUFFERED": "1",
    "RAY_AUTH_MODE": "token",
    "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0",
    "RAY_CLIENT_SERVER_CHECK_CHANNEL_TIMEOUT_S": str(PATIENCE_S),
    "RAY_DASHBOARD_STARTUP_TIMEOUT_S": str(PATIENCE_S),
    "RAY_DASHBOARD_SUBPROCESS_MODULE_WAIT_READY_TIMEOUT": str(PATIENCE_S),
    "RAY_worker_niceness": "0",
    "RAY_worker_register_timeout_seconds": str(PATIENCE_S),
}
HEAD_ADDRESS = "10.77.0.1:6379"
# A raylet gives its agents only 15 s to report their ports, which a busy machine misses. The lab
# therefore chooses three ports, and reports the fourth (-1 if unused) before the raylet starts.
AGENT_PORTS = {
    "metrics_agent_port": 7001,
    "metrics_export_port": 7002,
    "runtime_env_agent_port": 7003,
}
RAY_NODE = """
import json, signal, sys, ray
options = json.loads(sys.argv[1])
if not options["include_dashboard"]:
    sys.modules["opencensus"] = None  # Ray then starts a light agent, as without its extra `default`.

class Node(ray._private.node.Node):
    def start_api_server(self, **arguments):
        if options["include_dashboard"]:
            super().start_api_server(**arguments)

    def start_raylet(self, *arguments, **keywords):
        port = "dashboard_agent_listen_port"
        ray._raylet.persist_port(self.get_session_dir_path(), self._node_id, port, options.get(port, -1))
        super().start_raylet(*arguments, **keywords)

node = Node(ray._private.parameter.RayParams(**options), head="gcs_address" not in options)
ray._private.utils.write_ray_address(node.gcs_address)
print("The node is ready.")
signal.pause()
"""


def require_separate_hosts():
    """Skip the calling test if this machine cannot build hosts, or fail the test if CI=true."""
    probe = [
        "unshare",
        *NAMESPACES,
        "--fork",
        "--mount-proc",
        "ip",
        "link",
        "add",
        "type",
        "bridge",
    ]
    if missing := [name for name in PROGRAMS if not shutil.which(name, path=PATH)]:
        obstacle = f"the programs {', '.join(missing)}"
    elif subprocess.run(probe, env={"PATH": PATH}, capture_output=True, check=False).returncode:
        obstacle = "the right to create namespaces, which root has"
    else:
        return
    skip_unless_in_ci(f"The tests on separate hosts need {obstacle}.")


def skip_unless_in_ci(reason):
    """Skip the calling test, or fail it if CI=true."""
    stop = pytest.fail if os.environ.get("CI") == "true" else pytest.skip
    stop(reason)


def create_environment_without_capray(folder: Path) -> Path:
    """Create a virtual environment with links to this one's other packages, and return its Python."""
    venv.create(folder, symlinks=True)
    packages = Path(sysconfig.get_path("purelib", "venv", {"base": str(folder)}))
    for entry in Path(sysconfig.get_path("purelib")).iterdir():
        if "capray" not in entry.name and "__mypyc" not in entry.name:
            (packages / entry.name).symlink_to(entry)
    return folder / "bin/python"


class Program:
    """A Python process on a host, whose output goes to the file `log`."""

    def __init__(self, command, variables, log: Path):
        self.log = log
        with log.open("w") as file:
            self.process = subprocess.Popen(
                command, env=variables, stdin=subprocess.PIPE, stdout=file, stderr=file, bufsize=0
            )

    @property
    def output(self):
        return self.log.read_text()

    def wait_until(self, condition, seconds=PATIENCE_S):
        deadline = time.monotonic() + seconds
        while True:
            has_ended = self.process.poll() is not None
            if condition():
                return
            assert not has_ended, self.output
            assert time.monotonic() < deadline, self.output
            time.sleep(0.1)

    def wait_for_output(self, text):
        self.wait_until(lambda: text in self.output)

    def send_signal(self, number):
        """Send a signal to the program itself, which is a child of nsenter."""
        psutil.Process(self.process.pid).children()[0].send_signal(number)

    def finish(self, exit_code=0):
        """Wait for the program to end with `exit_code`, and return its output."""
        self.wait_until(lambda: self.process.poll() is not None)
        assert self.process.returncode == exit_code, self.output
        assert "Traceback" not in self.output
        return self.output


class Host:
    """One machine. This process sees the machine's /tmp as `tmp`, and its HOME as `home`."""

    def __init__(self, name: str, address: str, folder: Path, python: Path):
        self.name = name
        self.address = address
        self.python = python
        self.tmp = folder / name
        self.home = self.tmp / "home"
        self.home.mkdir(parents=True)
        self.programs = []
        # The first process keeps the namespaces alive and reaps orphans. It ends with this process,
        # because its input is then closed, and the kernel kills the host's other processes with it.
        self.keeper = subprocess.Popen(
            ["unshare", *NAMESPACES, "--kill-child", "--mount-proc", "sh", "-c", "echo; cat; exit"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            env={"PATH": PATH},
        )
        self.keeper.stdout.readline()
        self.pid = psutil.Process(self.keeper.pid).children()[0].pid
        self.enter = ["nsenter", "--target", str(self.pid), *NAMESPACES]

    def mount_own_folders(self, visible):
        """Give the host its own /tmp, and hide the lab's folder, except for the folders `visible`."""
        (self.tmp / "etc-hosts").write_text(f"127.0.0.1 localhost\n{self.address} {self.name}\n")
        (self.tmp / "etc-resolv").write_text("nameserver 127.0.0.1\n")
        lab = shlex.quote(str(self.tmp.parent))
        shown = list(enumerate(shlex.quote(str(path)) for path in visible))
        self.run_shell(
            "mount -t tmpfs none /dev/shm; mount -t tmpfs none /mnt",
            *(f"mkdir /mnt/{i}; mount --bind {path} /mnt/{i}" for i, path in shown),
            f"mount --bind {shlex.quote(str(self.tmp))} /tmp; mount --bind /tmp/etc-hosts /etc/hosts",
            "[ ! -e /etc/resolv.conf ] || mount --bind /tmp/etc-resolv /etc/resolv.conf",
            f"[ ! -d {lab} ] || mount -t tmpfs none {lab}",
            *(f"mkdir -p {path}; mount --move /mnt/{i} {path}" for i, path in shown),
        )

    def run_shell(self, *lines):
        command = [*self.enter, "sh", "-ec", "\n".join(lines)]
        return subprocess.check_output(command, text=True, env={"PATH": PATH})

    def write_files(self, files):
        """Write texts to the files that are their keys, relative to the host's HOME."""
        for name, text in files.items():
            (self.home / name).parent.mkdir(parents=True, exist_ok=True)
            (self.home / name).write_text(text)

    def read_manifest(self, results):
        """Return the manifest of a results directory, whose path is relative to the host's HOME."""
        return capray.Results(self.home / results).manifest()

    def count_rows(self, results):
        path = capray.Results(self.home / results).trials_path
        return path.read_bytes().count(b"\n") if path.exists() else 0

    def start(self, *arguments, **variables) -> Program:
        """Start Python in the host's HOME."""
        command = [*self.enter, "env", "-C", VARIABLES["HOME"], self.python, *arguments]
        log = self.tmp / f"{len(self.programs)}.log"
        path = {"PATH": f"{self.python.parent}:{PATH}"}  # A job finds `python` there.
        variables = VARIABLES | path | variables | offline_ray_variables()
        self.programs.append(Program(command, variables, log))
        return self.programs[-1]

    def start_ray(self, cpus, **options) -> Program:
        options |= {"node_ip_address": self.address, "num_cpus": cpus, "num_gpus": 0}
        options |= {"memory": 4_000_000_000, "object_store_memory": 100_000_000}
        options.setdefault("include_dashboard", False)
        options |= {"no_monitor": True, "include_log_monitor": False}
        return self.start("-c", RAY_NODE, json.dumps(options | AGENT_PORTS))

    def processes(self):
        """Return the processes of this host."""
        namespace = os.readlink(f"/proc/{self.pid}/ns/pid")
        found = []
        for process in psutil.process_iter():
            with suppress(OSError):
                if os.readlink(f"/proc/{process.pid}/ns/pid") == namespace:
                    found.append(process)
        return found

    def count_outside_attempts(self):
        """Return the number of connections and packets for which this host had no route."""
        names, values = (it.split() for it in self.run_shell("head -2 /proc/net/snmp").splitlines())
        return int(values[names.index("OutNoRoutes")])

    def freeze(self):
        """Stop every process with SIGSTOP, so that the host's connections stay open but silent."""
        for process in self.processes():
            with suppress(psutil.Error):
                process.suspend()

    def close(self):
        os.kill(self.pid, signal.SIGKILL)  # This ends every process in the PID namespace.
        for program in self.programs:
            program.process.send_signal(signal.SIGCONT)  # nsenter stops when its child does.
            program.process.communicate()
        self.keeper.communicate()


class HostLab:
    """A context manager for a head without CPUs and two workers with `cpus` CPUs each."""

    def __init__(self, folder: Path, cpus: int = 1):
        self.folder = folder
        self.cpus = cpus
        self.hosts = []
        self.token = secrets.token_hex(16)

    def __enter__(self):
        self.switch = subprocess.Popen(
            ["unshare", "--net", "sh", "-c", "echo; exec cat"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env={"PATH": PATH},
        )
        self.switch.stdout.readline()
        try:
            self._run_ip_on_switch("link add lan up type bridge")
            self._start_cluster()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        for host in self.hosts:
            host.close()
        self.switch.communicate()

    def _start_cluster(self):
        self.head = self.add_host("head")
        head = self.head.start_ray(0, gcs_server_port=6379)
        python = create_environment_without_capray(self.folder / "environment")
        self.workers = [self.add_host(name, python) for name in ("worker1", "worker2")]
        head.wait_for_output("The node is ready.")
        for node in [it.start_ray(self.cpus, gcs_address=HEAD_ADDRESS) for it in self.workers]:
            node.wait_for_output("The node is ready.")

    def _run_ip_on_switch(self, words):
        command = ["nsenter", "--target", str(self.switch.pid), "--net", "ip", *words.split()]
        return subprocess.check_output(command, text=True, env={"PATH": PATH})

    def add_host(self, name, worker_python=None) -> Host:
        """Connect a host without Ray. It has capray unless it gets the Python `worker_python`."""
        address = f"10.77.0.{len(self.hosts) + 1}"
        host = Host(name, address, self.folder, worker_python or Path(sys.executable))
        self.hosts.append(host)
        host.write_files({".ray/auth_token": self.token})
        (host.home / ".ray").chmod(0o700)
        (host.home / ".ray/auth_token").chmod(0o600)
        package = Path(capray.__file__).parent
        own_code = worker_python.parents[1] if worker_python else package
        host.mount_own_folders([sys.base_prefix, sys.prefix, own_code, HOOK_FOLDER])
        link = f"link add {name} up master lan type veth peer name eth0 netns {host.pid}"
        self._run_ip_on_switch(link)
        host.run_shell(
            f"hostname {name}; ip link set lo up; ip link set eth0 up",
            f"ip address add {address}/24 dev eth0",
        )
        return host

    def cut_link(self, one: Host, other: Host, verdict="drop"):
        """Silently drop the packets between two hosts, or give them another verdict of nftables."""
        for receiver, sender in ((one, other), (other, one)):
            receiver.run_shell(
                "nft 'add table ip lab; add chain ip lab in { type filter hook input priority 0; }'",
                *["nft add rule ip lab in tcp flags rst accept"] * ("reset" in verdict),
                f"nft add rule ip lab in ip saddr {sender.address} {verdict}",
            )

    def bytes_sent_by_workers(self):
        links = json.loads(self._run_ip_on_switch("-statistics -json link"))
        names = {worker.name for worker in self.workers}
        return sum(link["stats64"]["rx"]["bytes"] for link in links if link["ifname"] in names)
