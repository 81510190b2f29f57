"""A policy that only this process can import goes along with its scenario."""

import pickle
import subprocess
import sys
from typing import Annotated, Any

import msgspec
import pytest
from support.contention import contended

from capray.errors import InputError
from capray.policies import load
from capray.ray_actors.cluster.pickle_by_value import pickle_user_definition
from capray.scenario.scenario import Scenario
from capray.simulation.trial import simulate

POLICY = """
from typing import Annotated, Any
from msgspec import Meta
from capray.replica import Message, Replica, Settings
from numbers_beside import FIRST

class Copy(Message, frozen=True):
    key: str
    value: Any = FIRST
    kind = 1
    def again(self): return Copy(self.key, self.value)  # a struct that names itself
    @property
    def size(self): return 100 + len(self.key)

class Gossip(Replica):
    MESSAGES = (Copy,)
    class Settings(Settings, frozen=True):
        every_us: Annotated[int, Meta(ge=1)] = 5
    def __init__(self, *given):
        super().__init__(*given)
        self.data = {}
    def on_request(self, request):
        if request.f == "write":
            for peer in range(self.nodes):
                self.send(peer, Copy(request.key, request.value).again())
        self.reply(request.id, "ok", self.data.get(request.key) if request.f == "read" else None)
    def on_message(self, src, copy):
        self.data[copy.key] = copy.value
"""
ELSEWHERE = """
import pickle, sys
from capray.simulation.trial import simulate
print(simulate(pickle.load(sys.stdin.buffer), 1).digest())
"""


@pytest.fixture
def scenario(tmp_path, monkeypatch):
    (tmp_path / "beside.py").write_text(POLICY)
    (tmp_path / "numbers_beside.py").write_text("FIRST = 1\n")
    monkeypatch.syspath_prepend(str(tmp_path))
    load.cache_clear()
    yield contended({"policy": "beside:Gossip", "nodes": 3, "duration": "2s", "quiet": "0s"})
    load.cache_clear()


@pytest.mark.extended
@pytest.mark.slow
def test_pickled_policy_gives_the_same_digest_in_a_process_without_its_source(scenario):
    there = subprocess.run(
        [sys.executable, "-c", ELSEWHERE],
        input=pickle.dumps(scenario),
        capture_output=True,
        check=True,
    )
    assert there.stdout.decode().strip() == simulate(scenario, 1).digest()


def test_unpickled_policy_can_be_pickled_again(scenario):
    here = pickle.loads(pickle.dumps(scenario))
    assert here == scenario
    assert (
        pickle_user_definition(here.policy_class)
        == pickle_user_definition(scenario.policy_class)
        != b""
    )


def test_built_in_policies_are_pickled_by_name():
    assert (
        pickle_user_definition(load("etcd")) == b""
        and len(pickle.dumps(Scenario(policy="etcd"))) < 1_000
    )


def test_unpicklable_policy_raises_a_one_line_error(scenario):
    scenario.policy_class.door = (line for line in "ab")
    with pytest.raises(InputError, match="'beside:Gossip' cannot go to another process") as caught:
        pickle.dumps(scenario)
    assert "\n" not in str(caught.value)


def test_policy_class_redefined_in_a_notebook_replaces_the_old_class(monkeypatch):
    main = sys.modules["__main__"]
    for _ in range(2):
        mine = type("Mine", (load("abd"),), {"__module__": "__main__"})
        monkeypatch.setattr(main, "Mine", mine, raising=False)
        assert Scenario(policy="__main__:Mine").policy_class is mine


def test_msgspec_struct_keeps_its_fields_and_constraints_after_pickling():
    class Told(msgspec.Struct, frozen=True, kw_only=True):
        at_us: Annotated[int, msgspec.Meta(ge=0, description="when")]
        what: tuple[str, ...] = ()
        more: dict[str, Any] = {}

    from capray.ray_actors.cluster.pickle_by_value import unpickle_user_definition

    again: Any = unpickle_user_definition(pickle_user_definition(Told))
    assert again(at_us=3) != Told(at_us=3) and repr(again(at_us=3)) == repr(Told(at_us=3))
    assert msgspec.structs.fields(again) == msgspec.structs.fields(Told)
    with pytest.raises(msgspec.ValidationError, match="at_us"):
        msgspec.convert({"at_us": -1}, again)
