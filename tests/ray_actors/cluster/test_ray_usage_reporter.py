"""The installed Ray starts its usage reporter only through the method that capray replaces.

The reporter contacts the metadata services of cloud providers, so the test reads Ray's source
instead of starting Ray. If it fails for a new Ray, adapt `omit_unused_ray_processes`.
"""

import ast
from importlib import import_module
from pathlib import Path

import pytest

from capray.errors import InputError
from capray.ray_actors.cluster import ray_cluster, ray_internals

ray = pytest.importorskip("ray")
ROOT = Path(ray.__file__).parent
CORE = ("_private", "_common", "dashboard")


def test_only_the_replaced_method_leads_to_the_usage_reporter():
    paths = [path for folder in CORE for path in (ROOT / folder).rglob("*.py")]
    sources = {path.relative_to(ROOT).as_posix(): path.read_bytes() for path in paths}

    def files_with(text):
        return {name for name, source in sources.items() if text.encode() in source}

    def functions_with(text):
        found = set()
        for name in files_with(text):
            lines = sources[name].decode().split("\n")
            lines = ["" if line.lstrip().startswith("#") else line for line in lines]
            for node in ast.walk(ast.parse(sources[name])):
                is_function = isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
                if is_function and text in "\n".join(lines[node.lineno : node.end_lineno]):
                    found.add(f"{name}:{node.name}")
        return found

    # Only one module of the API server asks the metadata services, and only one method starts it.
    library = "_common/usage/usage_lib.py"
    reporter = "dashboard/modules/usage_stats/usage_stats_head.py"
    assert functions_with("get_cloud_from_metadata_requests(") == {
        f"{library}:get_cluster_config_to_report"
    }
    assert files_with("get_cluster_config_to_report(") == {library, reporter}
    assert b"class UsageStatsHead(dashboard_utils.DashboardHeadModule)" in sources[reporter]
    assert functions_with('"dashboard.py"') == {"_private/services.py:start_api_server"}
    assert functions_with("services.start_api_server(") == {"_private/node.py:start_api_server"}
    original = ray._private.node.Node.start_api_server
    with ray_cluster.omit_unused_ray_processes():
        assert ray._private.node.Node.start_api_server is not original


@pytest.mark.parametrize("missing", ["ray._private.moved:Node", "ray._private.node:Renamed"])
def test_a_ray_without_the_replaced_method_is_not_started(monkeypatch, missing):
    monkeypatch.setattr(ray_internals, "NODE_CLASS", missing)
    monkeypatch.setattr(ray, "is_initialized", lambda: False)
    monkeypatch.setattr(ray, "init", lambda **_: pytest.fail("Ray was started"))
    with pytest.raises(InputError, match=r"^ray: .*without its usage reporter.*--engine local"):
        ray_cluster.start_ray()


def test_the_token_of_an_older_ray_is_private(monkeypatch, tmp_path):
    setup = import_module(ray_internals.TOKEN_SETUP)
    token = tmp_path / "auth_token"
    monkeypatch.setattr(setup, "generate_and_save_token", token.touch, raising=False)
    with ray_internals.keep_token_private():
        setup.generate_and_save_token()
    assert token.stat().st_mode & 0o777 == 0o600
