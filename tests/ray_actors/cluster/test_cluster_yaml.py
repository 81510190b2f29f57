"""The cluster configuration is one that `ray up` takes: read, filled in and validated by Ray's own
code."""

import tomllib
from pathlib import Path

import pytest
import yaml
from generators.doc_pages import ROOT, code_blocks

pytestmark = pytest.mark.ray


def test_ray_up_accepts_the_cluster_configuration_and_starts_all_its_machines():
    util = pytest.importorskip("ray.autoscaler._private.util")
    raw = yaml.safe_load((Path(__file__).parents[3] / "cluster.yaml").read_text())
    filled = util.prepare_config(raw)
    util.validate_config(filled)
    assert (
        filled["available_node_types"]["local.cluster.node"]["min_workers"]
        == len(raw["provider"]["worker_ips"])
        == 2
    )
    with pytest.raises(Exception, match="no_such_field"):
        util.validate_config({**filled, "no_such_field": 1})


def test_neither_ray_up_nor_a_job_copies_an_env_file():
    assert ".env*" in yaml.safe_load((ROOT / "cluster.yaml").read_text())["rsync_exclude"]
    assert ".env*" in (ROOT / ".gitignore").read_text().splitlines()  # A job's upload reads this.


def test_the_manuals_job_installs_every_dependency_except_ray():
    blocks = code_blocks(ROOT / "docs/ray-cluster.md")
    [runtime_env] = (yaml.safe_load(block.text) for block in blocks if "working_dir:" in block.text)
    required = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]
    assert runtime_env["pip"] == [it for it in required if not it.startswith("ray>")]
