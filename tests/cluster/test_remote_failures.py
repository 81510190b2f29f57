"""A sweep from a laptop survives a broken link, a stopped job and a cluster that shrinks.

These tests need root and the extra `cluster`. With `-s`, they print the waiting times for the manual.

    CAPRAY_FULL=1 python -m pytest -n0 -s tests/cluster/test_remote_failures.py
"""

import os
import shlex
import shutil
import signal
import time
from importlib.util import find_spec
from pathlib import Path

import pytest
from support.remote_lab import CLIENT_ADDRESS, PROJECT, Notebook, RemoteLab, require_remote_lab

from capray.ray_actors.cluster.client_link import GRACE_S, GRACE_VARIABLE

pytestmark = [
    pytest.mark.ray,
    pytest.mark.timeout(1200),
    pytest.mark.skipif(not os.environ.get("CAPRAY_FULL"), reason="takes long: CAPRAY_FULL=1"),
]

SEEDS = 40
WAITING = "waiting for the cluster"
# Ray's own autoscaler starts up to two workers with one CPU each, as processes on the same host.
AUTOSCALER = """
import json, os, subprocess, sys, time, ray
from ray.autoscaler._private.fake_multi_node.node_provider import FAKE_HEAD_NODE_ID

store = {"object_store_memory": 100_000_000}
flags = "use_node_id_as_ip disable_node_updaters disable_launch_config_check launch_multiple"
config = {
    "cluster_name": "lab",
    "max_workers": 2,
    "idle_timeout_minutes": 0.1,
    "provider": {"type": "fake_multinode", "head_node_id": FAKE_HEAD_NODE_ID},
    "head_node_type": "ray.head.default",
    "available_node_types": {
        "ray.head.default": {"resources": {"CPU": 0}, "node_config": {}, "max_workers": 0},
        "worker": {"resources": {"CPU": 1, **store}, "node_config": {}, "min_workers": 0, "max_workers": 2},
    },
    "auth": {},
    "file_mounts": {},
    "cluster_synced_files": [],
}
config["provider"] |= dict.fromkeys(flags.split(), True)
for step in "initialization setup head_setup worker_setup head_start_ray worker_start_ray".split():
    config[f"{step}_commands"] = []
with open("autoscaler.yaml", "w") as file:
    json.dump(config, file)
os.environ.update(
    AUTOSCALER_UPDATE_INTERVAL_S="1",
    RAY_FAKE_CLUSTER="1",
    RAY_enable_autoscaler_v2="1",
    RAY_CLOUD_INSTANCE_ID=FAKE_HEAD_NODE_ID,
    RAY_OVERRIDE_NODE_ID_FOR_TESTING=FAKE_HEAD_NODE_ID,
)
options = "--head --num-cpus=0 --include-dashboard=false --autoscaling-config=autoscaler.yaml"
subprocess.run([sys.executable, "-m", "ray.scripts.scripts", "start", *options.split()], check=True)
ray.init("auto", log_to_driver=False)
while True:
    print("Workers:", sum(node["Alive"] for node in ray.nodes()) - 1)
    time.sleep(1)
"""
# Only one trial ends before the cluster has grown, and the last one waits until it has shrunk again.
GATED_PAUSE = """
    while record.seed > 0 and not os.path.exists("/tmp/home/" + ("shrunk" if record.seed == 3 else "grown")):
        time.sleep(0.2)
    time.sleep("""


@pytest.fixture(scope="module")
def lab(request, tmp_path_factory):
    require_remote_lab()
    with RemoteLab(tmp_path_factory.mktemp("hosts"), **getattr(request, "param", {})) as lab:
        yield lab
        assert not any(host.count_outside_attempts() for host in lab.hosts)


@pytest.fixture
def notebook(lab):
    with Notebook(lab.laptop) as notebook:
        yield notebook


def start_sweep(notebook, out, engine):
    """Start a sweep on the cluster, wait until it has stored two trials, and return its cell."""
    few_at_once = "in_flight=4" * (engine == "actors")  # The trials would otherwise end together.
    cell = f"sweep('{out}', {SEEDS}, engine='{engine}', address='{CLIENT_ADDRESS}', {few_at_once})"
    notebook.start(cell)
    notebook.wait_for(f" 2/{SEEDS} trials")
    return cell


def wait_and_print_time(notebook, text, since):
    notebook.wait_for(text)
    print(f"{text!r} appeared after {time.monotonic() - since:.0f} s.")


@pytest.mark.parametrize(("engine", "kind"), [("tasks", "dropped"), ("actors", "reset")])
def test_a_sweep_waits_for_a_link_that_returns(lab, notebook, engine, kind):
    out = f"returns-{engine}-{kind}"
    start_sweep(notebook, out, engine)
    with lab.broken_link(kind):
        wait_and_print_time(notebook, WAITING, time.monotonic())
        time.sleep(45)  # Ray's own grace period is 30 s.
        stored = lab.laptop.count_rows(out)
    wait_and_print_time(notebook, f" {stored + 1}/{SEEDS} trials", time.monotonic())
    assert "Error" not in notebook.wait_for()
    assert lab.laptop.read_manifest(out)["digest"] == lab.local_digest(SEEDS)


@pytest.mark.parametrize(("engine", "kind"), [("tasks", "reset"), ("actors", "dropped")])
def test_the_same_cell_resumes_after_a_lost_link(lab, notebook, engine, kind):
    out = f"lost-{engine}-{kind}"
    cell = start_sweep(notebook, out, engine)
    with lab.broken_link(kind):
        broken_at = time.monotonic()
        wait_and_print_time(notebook, "The cell has ended.", broken_at)
        assert time.monotonic() - broken_at < GRACE_S + 30
    stored = lab.laptop.count_rows(out)
    assert notebook.output.rpartition(WAITING)[2].splitlines()[1:-1] == [
        (
            f"InputError: engine: The link to the Ray cluster at {CLIENT_ADDRESS} was lost. "
            f"{stored} trials are stored, and the same command or notebook cell resumes the sweep."
        )
    ]
    notebook.start(cell)
    wait_and_print_time(notebook, f" {stored + 1}/{SEEDS} trials", time.monotonic())
    assert f" 0/{SEEDS} trials" not in notebook.wait_for()
    assert lab.laptop.read_manifest(out)["digest"] == lab.local_digest(SEEDS)


def test_a_script_exits_with_one_line_while_the_link_is_still_down(lab):
    options = "--engine", "tasks", "--seeds", "200", "--out", "script", "--address", CLIENT_ADDRESS
    script = lab.laptop.start("experiment.py", *options, **{GRACE_VARIABLE: "15"})
    script.wait_until(lambda: lab.laptop.count_rows("script") > 1)
    with lab.broken_link("dropped"):
        script.wait_until(lambda: script.process.poll() is not None, GRACE_S)
    *_, status, error = script.finish(exit_code=2).splitlines()
    assert WAITING in status
    assert f"was lost. {lab.laptop.count_rows('script')} trials are stored" in error


def test_an_interrupt_does_not_wait_for_the_link(lab, notebook):
    start_sweep(notebook, "interrupted", "tasks")
    with lab.broken_link("dropped"):
        notebook.wait_for(WAITING)
        notebook.program.send_signal(signal.SIGINT)
        notebook.program.wait_until(lambda: "KeyboardInterrupt" in notebook.output, GRACE_S / 3)


def test_the_users_own_connection_serves_its_other_addresses_and_is_never_ended(lab):
    with Notebook(lab.laptop) as notebook:
        notebook.run(f"import ray; ray.init('{CLIENT_ADDRESS}'); kept = ray.put('still here')")
        notebook.run("from capray.ray_actors.cluster.ray_cluster import start_ray")
        for address in (CLIENT_ADDRESS, "10.77.0.1:6379", "auto"):
            assert "Error" not in notebook.run(f"start_ray('{address}')")
        assert "Call ray.shutdown() first" in notebook.run("sweep('refused', address='local')")
        assert "still here" in notebook.run("print(ray.get(kept))")


@pytest.mark.parametrize("lab", [{"accepts_jobs": True}], indirect=True)
def test_a_stopped_job_resumes_when_it_is_submitted_again(lab):
    options = "--engine", "tasks", "--seeds", "160", "--out", "/tmp/home/lasting"
    first = lab.submit_job("stopped", *options)
    first.wait_until(lambda: lab.head.count_rows("lasting"))
    lab.start_job_command("stop", "stopped").finish()
    assert "temporary" not in first.finish()
    stored = lab.head.count_rows("lasting")
    assert stored < 160
    assert f"earlier run: {stored} of 160" in lab.submit_job("resumed", *options).finish()
    assert lab.head.read_manifest("lasting")["digest"] == lab.local_digest(160)


def test_an_autoscaler_removes_idle_workers_during_and_after_a_sweep(lab):
    host = lab.add_host("elastic")
    gated = "import os" + PROJECT["experiment.py"].replace("\n    time.sleep(", GATED_PAUSE)
    host.write_files(PROJECT | {"experiment.py": gated})
    # The provider reads its defaults from a file that Ray's wheel lacks. Only this host gets it.
    provider = Path(find_spec("ray").origin).parent / "autoscaler/_private/fake_multi_node"
    shutil.copytree(provider, host.tmp / "provider")
    (host.tmp / "provider/example.yaml").write_text("{}")
    host.run_shell(f"mount --bind /tmp/provider {shlex.quote(str(provider))}")
    # Without opencensus, Ray starts light agents, which are in time even on a busy machine.
    host.write_files({"absent": "raise ModuleNotFoundError"})
    host.run_shell(f"mount --bind /tmp/home/absent {shlex.quote(find_spec('opencensus').origin)}")
    autoscaler = host.start("-c", AUTOSCALER)

    def wait_for_workers(count):
        autoscaler.wait_until(lambda: autoscaler.output.endswith(f"Workers: {count}\n"))

    wait_for_workers(0)
    with Notebook(host) as notebook:
        notebook.start("sweep('out', 4, engine='tasks', address='auto')")
        for workers, gate in ((2, "grown"), (1, "shrunk")):
            wait_for_workers(workers)
            host.write_files({gate: ""})
        assert "has left the cluster" not in notebook.wait_for()
        wait_for_workers(0)  # The notebook is still connected.
    assert host.read_manifest("out")["digest"] == lab.local_digest(4)
