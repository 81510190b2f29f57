"""The tests' hook disables Ray's outside requests, and refuses a Ray that it does not know."""

import os
import subprocess
import sys

import pytest
from support.ray_isolation import offline_ray_variables

# The functions are only inspected, because a call to one of Ray's own would leave this machine.
PRINT_ORIGINS = """
from ray._common.usage import usage_lib
from ray._private import services
from ray._private.accelerators import tpu

print(usage_lib.get_cloud_from_metadata_requests.__module__)
print(usage_lib.UsageReportClient.report_usage_data.__module__)
print(tpu._get_tpu_metadata.__module__)
print(services.node_ip_address_from_perspective.__module__)
"""


@pytest.mark.extended
def test_the_callers_in_ray_get_the_replacements():
    variables = os.environ | offline_ray_variables()
    origins = subprocess.check_output(
        [sys.executable, "-c", PRINT_ORIGINS], env=variables, text=True
    )
    assert origins.split() == ["sitecustomize"] * 4


@pytest.mark.parametrize(
    ("file", "reason"),
    [("usage_lib.py", "lacks get_cloud_from_metadata_requests"), ("moved.py", "No module named")],
)
def test_a_ray_without_a_known_function_fails_the_test_with_the_reason(tmp_path, file, reason):
    (tmp_path / "ray/_common/usage").mkdir(parents=True)
    (tmp_path / "ray/__init__.py").touch()
    (tmp_path / "ray/_common/usage" / file).touch()
    with pytest.raises(pytest.fail.Exception, match=f"No Ray head was started.*{reason}"):
        offline_ray_variables(str(tmp_path))
