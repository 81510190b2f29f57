"""What a page asks of its worker, asked here on CPython: stages by their addresses, and code of
one's own with its mistakes."""

import itertools
import json
import tomllib
from types import SimpleNamespace

import msgspec
import pytest
from support.browser_samples import FIXED_SAMPLE, REQUEST_HANDLER_LINE, SAMPLE, line_of

from capray.addons.browser.runtime import loop_guard
from capray.addons.browser.runtime.user_policy import LOOPS
from capray.addons.browser.runtime.worker import Worker
from capray.addons.play.animation.select_compared_policies import build_session_from_file
from capray.addons.play.site.incidents import file_of
from capray.ray_actors.jobs import watchdog
from capray.scenario.stories.story import read_story
from capray.simulation.trial import simulate

GIVEN_UP = "self.waiting.remove(request.id)"  # and one that only a fault leads to


@pytest.fixture
def ask(monkeypatch):
    """Asks a worker; `ask.lines` has what it said of being alive."""
    monkeypatch.setattr(watchdog, "without_threads", None)
    monkeypatch.setattr(LOOPS, "alive", None)
    monkeypatch.setattr(LOOPS, "is_in_new_line", False)
    ticks = itertools.count()  # each statement takes a millisecond, however busy the machine is
    monkeypatch.setattr(
        loop_guard, "time", SimpleNamespace(perf_counter=lambda: next(ticks) / 1000)
    )
    lines = []
    worker = Worker(lambda news: None, lines.append)

    def ask(path, cast, **question):
        status, kind, body = worker.ask(path, json.dumps(cast), json.dumps(question))
        return status, json.loads(body) if kind == "application/json" else body

    ask.lines = lines
    return ask


def test_worker_returns_the_same_incident_replay_as_capray_play(ask):
    shown = build_session_from_file(file_of("etcd-two-servers"), [], [], {}).show()
    expected = json.loads(msgspec.json.encode(shown)) | {"live": True}
    assert ask("/stage", {"story": "etcd-two-servers"}) == (200, expected)


def test_same_steps_run_on_both_compared_databases(ask):
    cast = {"policy": ["abd", "crdt"], "nodes": 4}
    assert ask("/stage", cast)[1]["scenes"] == []
    _, shown = ask("/films", cast, steps=["1s partition A|B,C,D", "2s write x = 1 at A"])
    films = [store["animation"] for store in shown["stores"]]
    assert [(len(film["names"]), len(film["asked"])) for film in films] == [(4, 1), (4, 1)]


@pytest.mark.parametrize(
    ("cast", "said"),
    [
        ({"policy": ["this:Policy"]}, "policy: 'this:Policy' is not accepted; it takes one of"),
        ({"story": "../lesson"}, "story: '../lesson' is not accepted"),
        ({"policy": ["abd"], "nodes": 31}, "at most 30"),
        ({"policy": ["abd"], "nodes": "many"}, "nodes: 'many' is not accepted"),
    ],
)
def test_invalid_url_parameters_give_status_400_and_a_one_line_error(ask, cast, said):
    status, body = ask("/stage", cast)
    assert status == 400 and said in body and "\n" not in body


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("old", "new", "said"),
    [
        (REQUEST_HANDLER_LINE, "self.waiting.add(", "SyntaxError"),
        (REQUEST_HANDLER_LINE, "self.wating.add(request.id)", "no attribute 'wating'"),
        (REQUEST_HANDLER_LINE, "raise SystemExit(3)", "SystemExit"),
        (REQUEST_HANDLER_LINE, "while True: pass", "never ends"),
        (REQUEST_HANDLER_LINE, "[0 for _ in iter(int, 1) if _]", "never ends"),
        (REQUEST_HANDLER_LINE, "while True: 'a text alone'", "never ends"),
        ("from typing import Any", "import numpy as np", "No module named 'numpy'"),
        ("from typing import Any", "import no_such_module", "No module named"),
    ],
)
def test_error_in_user_code_is_reported_with_its_line_number(ask, old, new, said):
    status, slip = ask("/stage", {"code": SAMPLE.replace(old, new)})
    assert (status, slip["line"]) == (422, line_of(old)) and said in slip["says"]


def test_infinite_loop_is_stopped_despite_catching_every_exception(ask):
    code = "while True:\n    try:\n        x = 1\n    except BaseException:\n        pass"
    assert "never ends" in ask("/stage", {"code": code})[1]["says"]


def test_endlessly_rescheduled_timers_are_stopped(ask, monkeypatch):
    monkeypatch.setattr(loop_guard, "WHOLE_S", 1)
    monkeypatch.setattr(loop_guard, "WHOLE_STATEMENTS", 1_000)
    code = SAMPLE.replace('self.role("leader" if', 'self.later(1, self.on_start); self.role("x" if')
    status, slip = ask("/stage", {"code": code})
    assert (status, slip["line"]) == (422, line_of("self.role(")) and "too often" in slip["says"]


def test_slow_device_is_not_misreported_as_an_infinite_loop(ask, monkeypatch):
    ticks = itertools.count()  # each statement takes 0.4 s
    monkeypatch.setattr(loop_guard, "time", SimpleNamespace(perf_counter=lambda: next(ticks) * 0.4))
    assert "no policy here" in ask("/stage", {"code": "x = 1\n" * 100})[1]["says"]
    slip = ask("/stage", {"code": "x = 1\n" * 200})[1]
    assert slip["line"] == 0 and slip["says"].startswith("This device is slow")


def test_search_tries_a_minimum_number_of_schedules_despite_its_time_limit(ask, monkeypatch):
    monkeypatch.setattr("capray.addons.browser.runtime.worker.LEAST_SCHEDULES", 3)
    clock = itertools.count(step=100)
    monkeypatch.setattr(
        "capray.addons.browser.runtime.worker.time", SimpleNamespace(monotonic=clock.__next__)
    )
    found = ask("/break", {"code": FIXED_SAMPLE}, faults=["partition"], seconds=1)[1]
    assert (found["tried"], found["survived"]) == (3, 3)


SHARING = """
import enum
from capray.replica import Message, Replica
DATA = {}
class Store(Replica):
    class Kind(enum.Enum):
        HELLO = 1
    class Hello(Message, frozen=True):
        sort: object
        data: dict
    MESSAGES, on_class = (Hello,), {}
    def on_start(self):
        self.sent = {}
        if self.node == 0:
            self.send_all((1, 2), self.Hello(self.Kind.HELLO, self.sent))
    def on_message(self, src, message):
        assert isinstance(message, self.Hello) and message.sort is self.Kind.HELLO
        self.sent = message.data
    def on_request(self, request):
        if request.f == "write":
            PLACE[request.key] = request.value
        self.reply(request.id, "ok", PLACE.get(request.key) if request.f == "read" else None)
"""


@pytest.mark.parametrize("place", ["DATA", "Store.on_class", "self.sent"])
def test_simulated_nodes_share_no_variables_of_user_code(ask, place):
    check = (
        'nodes = 3\nsteps = """\n1s write y = 7 at B\n2s read y at B, expect 7\n3s read y at C"""'
    )
    code = SHARING.replace("PLACE", place)
    found = ask("/check", {"code": code}, checks=[check], claims=["linearizable"])[1]
    assert found["says"].startswith("7 is written at B") and "C answers “nothing”" in found["says"]


def test_worker_reports_the_running_line_of_user_code_and_its_completion(ask):
    """So the page knows where a loop within C is."""
    ask("/stage", {"code": "for _ in range(3):\n    x = 1\ny = 2"})
    assert ask.lines == [1, 2, 0, 3, 0]


def test_incomplete_policy_code_gets_an_error_that_names_the_missing_part(ask):
    assert "class Mine(Replica)" in ask("/stage", {"code": ""})[1]["says"]
    lacking = ask("/stage", {"code": SAMPLE.replace("def on_request", "def on_requets")})[1]
    assert lacking == {"line": line_of("class Copies"), "says": "Copies has no on_request"}


@pytest.mark.extended
def test_search_breaks_the_sample_policy_and_the_fixed_policy_passes_the_same_steps(ask):
    _, found = ask("/break", {"code": SAMPLE}, faults=["partition"], seconds=200)
    assert found["says"].startswith("1 is written at A, but ")
    assert found["says"].endswith("answers “nothing”") and found["claims"] == ["linearizable"]
    assert tomllib.loads(found["told"])["nodes"] == 3
    _, shown = ask("/stage", {"code": SAMPLE, "told": found["told"]})
    assert sorted(scene["do"] for scene in shown["scenes"]) == ["partition", "read", "write"]
    assert shown["stores"][0]["title"] == "Copies" and shown["title"] == "These steps broke it"
    mended = ask("/stage", {"code": FIXED_SAMPLE, "told": found["told"]})[1]
    assert mended["title"] == "It survives these steps now"
    again = [
        ask("/check", {"code": one}, checks=[found["told"]])[1] for one in (SAMPLE, FIXED_SAMPLE)
    ]
    assert [(one["survived"], one["says"]) for one in again] == [(0, found["says"]), (1, "")]


def test_error_reached_only_under_a_partition_is_reported_with_that_partition(ask):
    cast = {"code": SAMPLE.replace(GIVEN_UP, "self.peak()")}
    assert ask("/stage", cast)[0] == 200
    clicked = ask("/films", cast, steps=["1s partition A|B,C", "2s read x at B"])
    assert (clicked[0], clicked[1]["line"]) == (422, line_of(GIVEN_UP))
    status, slip = ask("/break", cast, faults=["partition"], seconds=200)
    assert (status, slip["line"]) == (422, line_of(GIVEN_UP)) and "\nafter: partition" in slip[
        "says"
    ]


@pytest.mark.parametrize("policies", [["kafka", "abd"], ["abd", "kafka"]])
def test_same_steps_run_on_a_log_and_a_register_and_the_saved_story_replays_both(
    ask, tmp_path, policies
):
    cast, steps = {"policy": policies}, ["1s write x = ann at A", "3s read x at B"]
    stores = ask("/films", cast, steps=steps)[1]["stores"]
    asked = {
        name: [op["f"] for op in one["animation"]["asked"]] for name, one in zip(policies, stores)
    }
    assert asked == {"kafka": ["append", "poll"], "abd": ["write", "read"]}
    saved = ask("/story", cast, steps=steps)[1]
    (tmp_path / "story.toml").write_text(saved["toml"])
    stories = [read_story(tmp_path / "story.toml", variant) for variant in ("", policies[1])]
    digests = [simulate(story.scenario(), story.seed).digest() for story in stories]
    assert digests == list(saved["digests"].values())
