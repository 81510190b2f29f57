"""A user's policy may use `type` aliases, and types that it imports only for a type checker."""

import subprocess
import sys

import pytest
from support.command_line import run_cli

from capray import simulate
from capray.common.deferred_annotations import parameters_of
from capray.ray_actors.cluster.pickle_by_value import pickle_user_definition
from capray.scenario.scenario import from_dict

POLICY = """
from typing import TYPE_CHECKING, Annotated, Literal

from msgspec import Meta

from capray.policies.abd.replica import Abd

if TYPE_CHECKING:
    from capray.replica import Request

type Mode = Literal["fast", "safe"]
type Nodes = tuple[int, ...]
type Switch = bool
type Many[T] = tuple[T, ...]
type Same[T] = T
type Pair[A, B] = tuple[B, A]


class Mine(Abd):
    class Settings(Abd.Settings, frozen=True):
        mode: Mode = "fast"
        voters: Annotated[Nodes, Meta(max_length=3)] = ()
        checks: Switch | None = None
        spares: Many[int] = ()
        logs: Same[Switch] = False
        weight: Pair[int, str] = ("a", 1)

    def on_request(self, request: Request) -> None:
        super().on_request(request)
"""


@pytest.fixture
def policy(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "lazily_typed.py").write_text(POLICY)
    yield "lazily_typed:Mine"
    sys.modules.pop("lazily_typed", None)


def test_a_setting_is_parsed_as_the_value_of_its_alias(policy):
    given = {"mode": "safe", "voters": "1,2", "checks": "on"}
    settings = from_dict({"policy": policy, "settings": given}).policy_settings
    assert (settings.mode, settings.voters, settings.checks) == ("safe", (1, 2), True)


def test_a_generic_alias_gets_its_arguments(policy):
    given = {"spares": "0,1", "logs": "on", "weight": "b,2"}
    settings = from_dict({"policy": policy, "settings": given}).policy_settings
    assert (settings.spares, settings.logs, settings.weight) == ((0, 1), True, ("b", 2))


def test_an_error_lists_the_choices_of_an_alias(policy, monkeypatch, capsys):
    status, _, err = run_cli(monkeypatch, capsys, "run", policy, "--set", "mode=slow")
    assert status == 2
    assert "it takes one of fast, safe" in err


def test_the_policy_runs_like_its_base_class(policy):
    mine, base = (
        simulate(from_dict({"policy": it, "duration": "1s"}), 0) for it in (policy, "abd")
    )
    assert mine.history == base.history


def test_the_policy_reaches_a_worker_that_cannot_import_it(policy, tmp_path):
    sent = pickle_user_definition(__import__("lazily_typed").Mine)
    (tmp_path / "lazily_typed.py").unlink()
    code = "import pickle, sys; print(pickle.load(sys.stdin.buffer).Settings().mode)"
    assert subprocess.check_output([sys.executable, "-c", code], input=sent).strip() == b"fast"


def test_the_parameters_are_read_although_their_type_is_not_imported(policy):
    handler = __import__("lazily_typed").Mine.on_request
    assert list(parameters_of(handler)) == ["self", "request"]
