"""A sweep from a laptop, through `ray://` or as a job, runs where it was sent and gives local results.

`.ci/run cluster` runs this file against the installed package. It needs root and the extra `cluster`.

    CAPRAY_FULL=1 python -m pytest -n0 tests/cluster/test_remote_cluster.py
"""

import os
import re

import pytest
from support.remote_lab import CLIENT_ADDRESS, Notebook, RemoteLab, require_remote_lab

pytestmark = [
    pytest.mark.ray,
    pytest.mark.timeout(1200),
    pytest.mark.skipif(not os.environ.get("CAPRAY_FULL"), reason="takes a minute: CAPRAY_FULL=1"),
]


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    require_remote_lab()
    with RemoteLab(tmp_path_factory.mktemp("hosts"), accepts_jobs=True) as lab:
        yield lab
        assert [host.count_outside_attempts() for host in lab.hosts] == [0, 0, 0]


def test_a_notebook_moves_from_its_own_ray_to_the_cluster(lab):
    with Notebook(lab.laptop) as notebook:
        # Without this package, Ray starts a light agent, which is in time even on a busy machine.
        notebook.run("sys.modules['opencensus'] = None")
        start = "from capray.ray_actors.cluster.ray_cluster import start_ray; start_ray(); print('Started')"
        assert "Started" in notebook.run(start)
        assert "Ray cluster" not in notebook.run("sweep('here', engine='tasks')")
        refusal = notebook.run("sweep('nowhere', address='ray://10.77.0.1:1')")
        assert refusal.startswith("InputError: address: 'ray://10.77.0.1:1' is not accepted")
        output = notebook.run(f"sweep('there', address='{CLIENT_ADDRESS}')")
    assert f"The trials ran on the Ray cluster at {CLIENT_ADDRESS}." in output
    assert list(lab.workers[0].tmp.glob("ray/*/runtime_resources/working_dir_files/*/mydb.py"))
    assert lab.laptop.read_manifest("there")["ran_on"]["tasks"] == 2
    assert lab.laptop.read_manifest("there")["digest"] == lab.local_digest(2)


def test_a_job_gives_the_local_digest_and_says_where_its_results_are(lab):
    output = lab.submit_job("first", "--engine", "tasks").finish()
    assert output.index("temporary working directory") < output.index("0/2 trials")
    assert "`files`" in output
    assert "git add" not in output
    assert "The trials ran on the Ray cluster at 10.77.0.1:6379." in output
    [path] = re.findall(r"The job's results are in '/tmp/(\S+)' on the machine head", output)
    assert lab.head.read_manifest(lab.head.tmp / path)["digest"] == lab.local_digest(2)


def test_a_head_without_a_dependency_is_named_in_one_line(lab):
    [package] = lab.head.python.parents[1].glob("lib/*/site-packages/msgspec")  # This is a link.
    hidden = package.rename(package.with_name("hidden"))
    try:
        options = "--out", "out", "--address", CLIENT_ADDRESS
        output = lab.laptop.start("experiment.py", *options).finish(exit_code=2)
    finally:
        hidden.rename(package)
    [line] = (it for it in output.splitlines() if not it.startswith("capray: note:"))
    assert "The machine head (10.77.0.1) lacks msgspec." in line
    assert not (lab.laptop.home / "out").exists()
