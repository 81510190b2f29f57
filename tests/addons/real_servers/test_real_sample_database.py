"""The real servers of a separate package's database, which `.ci/run real` runs."""

import json
import os

import pytest
from support.sample_database import install_sample, run_commands


@pytest.mark.skipif(not os.environ.get("CAPRAY_REAL"), reason="run `.ci/run real`")
def test_a_third_party_package_can_run_its_own_database_on_real_servers(tmp_path):
    install_sample(tmp_path)
    cut = "--nodes 3 --rate 4 --partition leader-minority --for 5s"
    command = f"run --policy tinykv {cut} --engine real --json"
    code, output = run_commands(tmp_path, {"real": command})["real"]
    assert code == 0, output
    answer, _ = json.JSONDecoder().raw_decode(output, output.index("{"))
    assert answer["real"]["server"] == "TinyKV 1.0"
    row = answer["measurement"]
    assert row["availability_during_minority"] > row["availability_during_majority"]
    assert row["linearizable"] == "valid" and row["lost_writes"] == 0
