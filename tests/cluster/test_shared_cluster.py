"""Sweeps give the local digest on a Ray cluster that is empty, grows, shrinks or is busy.

`.ci/run cluster` runs this file against the installed package, which is compiled if possible.

    CAPRAY_FULL=1 python -m pytest -n0 tests/cluster/test_shared_cluster.py
"""

import json
import os
import shutil
import signal
from pathlib import Path

import pytest
import ray
from generators.doc_pages import ROOT, code_blocks
from support.ray_lab import Lab

import capray

pytestmark = [
    pytest.mark.ray,
    pytest.mark.timeout(900),
    pytest.mark.skipif(not os.environ.get("CAPRAY_FULL"), reason="takes minutes: CAPRAY_FULL=1"),
]

# The arguments are the engine's options as JSON, and statements to run before the sweep. The metric
# blocks while the file GATE exists, so that a test can change the cluster at a known point.
SCRIPT = """
import json, os, sys, time
sys.path.insert(0, os.environ.get("EDITED", ""))
import capray
from capray.ray_actors.engines.engine import EngineConfig

GATE, OUT, DRIVER = os.environ["GATE"], os.path.abspath("out"), os.getpid()
OPTIONS = json.loads(sys.argv[1])

def gated(record):
    if os.getpid() != DRIVER:  # The driver repeats a trial to compare the workers' metrics.
        with open(f"{GATE}-reached-{os.getpid()}", "a") as mark:
            mark.write(".")
        while os.path.exists(GATE):
            time.sleep(0.1)
    return {"operations_seen": len(record.history)}

def run():
    mysql = capray.Variant(label="mysql", policy="mysql", settings={"promote_after": "1s"})
    grid = capray.Grid(nodes=(2,), durations=("3s", "4s"))
    base = {"quiet": "500ms", "workload": {"rate": 3, "keys": 2}}
    sweep = capray.Sweep(name="lab", variants=(mysql,), grids=(grid,), seeds=16, base=base,
                         at_us=1_000_000, after_us=1_000_000, until_settled=False)
    capray.run_sweep(sweep, OUT, EngineConfig(**OPTIONS), measures=[gated])

exec(sys.argv[2])
try:
    run()
except capray.InputError as error:
    print(error)
    sys.exit(2)
"""
OWN_INIT = "import ray; ray.init(OPTIONS.pop('address'), namespace='lab', logging_level='ERROR')"


class SweepLab(Lab):
    @property
    def gate(self):
        return self.folder / "gate"

    def processes_at_gate(self):
        return len(list(self.folder.glob("gate-reached-*")))

    def close_gate(self):
        for mark in self.folder.glob("gate-reached-*"):
            mark.unlink()
        self.gate.touch()

    def sweep(self, engine, before="", variables=None, **options):
        options = {
            "engine": engine,
            "address": None if engine == "local" else self.address,
        } | options
        arguments = self.folder / "script.py", json.dumps(options), before
        return self.start(*arguments, GATE=str(self.gate), **(variables or {}))


@pytest.fixture(scope="module")
def standing_lab(tmp_path_factory):
    ray.shutdown()
    folder = tmp_path_factory.mktemp("lab")
    (folder / "script.py").write_text(SCRIPT)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("RAY_worker_niceness", "0")
        patch.setenv("RAY_health_check_period_ms", "500")  # Ray then notices a death sooner.
        lab = SweepLab(folder)
        yield lab
        lab.close()


@pytest.fixture
def lab(standing_lab):
    yield standing_lab
    standing_lab.gate.unlink(missing_ok=True)
    standing_lab.empty()
    assert standing_lab.cluster.head_node.node_id not in standing_lab.machines_that_had_actors()


@pytest.fixture(scope="module")
def local_digest(standing_lab):
    return standing_lab.sweep("local").finish()["digest"]


@pytest.mark.parametrize(("engine", "joining_cpus", "working"), [("tasks", 6, 8), ("actors", 2, 2)])
def test_a_sweep_waits_on_an_empty_cluster_and_grows_with_it(
    lab, local_digest, engine, joining_cpus, working
):
    lab.close_gate()
    driver = lab.sweep(engine)
    driver.wait_until(lambda: "until the Ray cluster has a machine with CPUs" in driver.output)
    driver.wait_until(lambda: len(lab.demand()) >= 4)
    resources = {name for bundle in lab.demand() for name in bundle}
    assert resources == ({"CPU"} if engine == "tasks" else {"CPU", "memory"})
    lab.add_machine(2)
    driver.wait_until(lab.processes_at_gate)
    driver.wait_until(lab.demand)
    lab.add_machine(joining_cpus)
    driver.wait_until(lambda: lab.processes_at_gate() >= working)
    lab.gate.unlink()
    manifest = driver.finish()
    assert manifest["digest"] == local_digest
    assert manifest["machines"] == 2


@pytest.mark.parametrize("engine", ["tasks", "actors"])
def test_three_dead_machines_do_not_count_against_a_trial(lab, local_digest, engine):
    lab.close_gate()
    driver = lab.sweep(engine)
    for deaths in (1, 2, 3):
        machine = lab.add_machine(1)
        driver.wait_until(lambda deaths=deaths: lab.processes_at_gate() >= deaths)
        lab.kill_machine(machine)
    driver.wait_until(lambda: driver.output.count("has left the cluster") == 3)
    lab.gate.unlink()
    lab.add_machine(1)
    manifest = driver.finish()
    assert manifest["digest"] == local_digest
    assert manifest["ran_on"][engine] == 32
    assert "state-dump" not in driver.output


def test_an_interrupted_notebook_leaves_only_its_running_trial_on_the_cluster(lab):
    notebook = """
import signal
signal.signal(signal.SIGINT, signal.default_int_handler)
try:
    run()
except KeyboardInterrupt:
    print("interrupted", flush=True)
    time.sleep(600)
"""
    lab.close_gate()
    lab.add_machine(1)
    driver = lab.sweep("tasks", notebook)
    driver.wait_until(lambda: lab.processes_at_gate() and lab.demand())
    driver.process.send_signal(signal.SIGINT)
    driver.wait_until(lambda: "interrupted" in driver.output)
    lab.gate.unlink()
    driver.wait_until(lambda: not lab.demand() and ray.available_resources().get("CPU"))
    assert [mark.read_text() for mark in lab.folder.glob("gate-reached-*")] == ["."]


def test_a_spread_fleet_continues_on_the_machine_that_is_left(lab, local_digest):
    machines = lab.add_machine(1), lab.add_machine(1)
    lab.close_gate()
    driver = lab.sweep("actors", placement="spread")
    driver.wait_until(lab.processes_at_gate)
    assert {machine.node_id for machine in machines} <= lab.machines_that_had_actors()
    lab.kill_machine(machines[1])
    lab.gate.unlink()
    assert driver.finish()["digest"] == local_digest


def test_sweeps_in_one_namespace_wait_on_a_busy_cluster_and_share_its_only_free_cpu(
    lab, local_digest
):
    machine = lab.add_machine(2)
    other_jobs = [ray.util.placement_group([{"CPU": 1}]) for _ in range(2)]
    try:
        ray.get([group.ready() for group in other_jobs])
        drivers = [lab.sweep(engine, OWN_INIT) for engine in ("actors", "tasks")]
        for driver in drivers:
            driver.wait_until(lambda it=driver: "the Ray cluster has a free CPU" in it.output)
        assert machine.node_id not in lab.machines_that_had_actors()
        ray.util.remove_placement_group(other_jobs[0])
        manifests = [driver.finish() for driver in drivers]
    finally:
        for group in other_jobs:
            ray.util.remove_placement_group(group)
    assert [manifest["digest"] for manifest in manifests] == [local_digest] * 2
    assert [manifest["ran_on"]["actors"] for manifest in manifests] == [32, 0]


@pytest.mark.parametrize("engine", ["tasks", "actors"])
def test_a_sweep_finishes_inside_a_ray_task_that_holds_the_only_cpu(lab, local_digest, engine):
    lab.add_machine(1)
    driver = lab.sweep(engine, f"{OWN_INIT}; ray.get(ray.remote(run).remote()); sys.exit()")
    manifest = driver.finish()
    assert manifest["digest"] == local_digest
    assert manifest["ran_on"][engine] == 32


def test_a_fleet_that_fits_no_machine_is_refused_before_anything_is_written(lab, local_digest):
    for _ in range(2):
        lab.add_machine(1, memory=170_000_000)
    driver = lab.sweep("actors")
    driver.finish(exit_code=2)
    assert "3 actors for 2 nodes need 0.24 GB" in driver.output
    assert not driver.results.path.exists()
    assert lab.sweep("actors", placement="spread").finish()["digest"] == local_digest


@pytest.fixture(scope="module")
def edited(tmp_path_factory):
    """Return the variables of a driver whose copy of capray has an edited model of MySQL."""
    package = tmp_path_factory.mktemp("edited") / "capray"
    ignored = shutil.ignore_patterns("*.so", "__pycache__")
    shutil.copytree(Path(capray.__file__).parent, package, ignore=ignored)
    with (package / "policies/mysql/failover.py").open("a") as model:
        model.write("\nPOLL_US = 8_000_000\n")
    return {"EDITED": str(package.parent)}


@pytest.mark.parametrize("engine", ["tasks", "actors"])
def test_the_workers_of_a_ray_job_run_the_drivers_edited_model(lab, local_digest, edited, engine):
    edited_digest = lab.sweep("local", variables=edited).finish()["digest"]
    assert edited_digest != local_digest
    job = json.dumps({"runtime_env": {"env_vars": {"OF_THE_JOB": "1"}}, "metadata": {}})
    in_job = {"RAY_ADDRESS": lab.address, "RAY_JOB_CONFIG_JSON_ENV_VAR": job}
    driver = lab.sweep(engine, variables=edited | in_job, address=None)
    driver.wait_until(lab.demand)
    lab.add_machine(2)
    manifest = driver.finish()
    assert manifest["digest"] == edited_digest
    assert manifest["ran_on"][engine] == 32
    assert f"The trials run on the cluster in RAY_ADDRESS, {lab.address}." in driver.output


def test_workers_with_other_code_stop_the_sweep_after_the_users_own_init(lab, edited):
    drivers = [lab.sweep(engine, OWN_INIT, edited) for engine in ("tasks", "actors")]
    machine = lab.add_machine(2)
    for driver in drivers:
        driver.finish(exit_code=2)
        last_line = driver.output.splitlines()[-1]
        assert f"({machine.node_ip_address}) has other code of capray" in last_line
        assert "pass address instead" in last_line  # The script calls `run_sweep`.
        assert driver.rows == 0


def test_the_actors_can_be_driven_from_python_as_in_the_manual(lab):
    lab.add_machine(2)
    [example] = (
        b.text for b in code_blocks(ROOT / "docs/ray-cluster.md") if b.language == "python"
    )
    interactive = """
import capray
digests = set()
for engine in ("local", "actors"):
    with capray.Cluster("abd", nodes=2, engine=engine) as cluster:
        cluster.write(0, "x", 7)
        cluster.partition("0|1")
        cluster.read(1, "x")
        digests.add((cluster.record().digest(), str(cluster.data("x"))))
print(len(digests), "result")
"""
    driver = lab.start("-c", example + interactive, RAY_ADDRESS=lab.address)
    driver.finish()
    assert driver.output.endswith("1 result\n")
