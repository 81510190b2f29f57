"""A search finds what breaks a store, makes it small, and writes it as a story."""

from collections.abc import Callable, Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

import capray
from capray.addons.searching.counterexample import recheck_counterexamples
from capray.addons.searching.generate import (
    build_search_space,
    generate_schedule,
    parse_scenario_quietly,
)
from capray.addons.searching.story_conversion import search_base_from_story, story_of
from capray.errors import InputError
from capray.measures.measure import measure
from capray.policies import load
from capray.policies.abd.replica import Abd
from capray.record.record import Record
from capray.replica.random_streams import Stream
from capray.replica.testing import withstands
from capray.scenario.stories.story import read_story, story_from_dict
from capray.simulation.trial import simulate

Typed = Callable[..., tuple[int, str]]


class AnswersAlone(Abd):
    """A read is what its own node holds."""

    def on_request(self, request: Any) -> None:
        if request.f == "read":
            self.reply(request.id, "ok", self.peek(request.key))
        else:
            super().on_request(request)


class Stumbles(Abd):
    """It does not know what to do with an old connection that ends."""

    def on_disconnected(self, peer: int) -> None:
        raise KeyError(peer)

    transport = "tcp"


@pytest.mark.extended
def test_a_counterexample_is_saved_as_a_short_script_that_reproduces_the_violation(
    tmp_path: Path,
) -> None:
    [find] = capray.search(AnswersAlone, ["linearizable"], schedules=40, out=tmp_path)
    assert find.complaint.startswith("not linearizable: ") and " node " in find.complaint
    story = read_story(find.story)
    assert len(story.steps) <= 6 and story.claim == "linearizable"
    record = simulate(story.scenario(), story.seed)
    assert measure(record)["linearizable"] == "invalid"
    page = Path(find.figure).read_text()
    assert story.story[1:40] in page and page.count("(in conflict)") >= 4  # There are two layouts.


class CountsTwice(Abd):
    """Two writes may get one tag."""

    def on_start(self) -> None:
        super().on_start()
        self.signature = (0, 0)


@pytest.mark.extended
def test_running_a_saved_counterexample_exits_with_1_unless_the_policy_is_correct(
    run_in_folder: Typed, tmp_path: Path
) -> None:
    [find] = capray.search(CountsTwice, ["same-write-order"], schedules=20, out=tmp_path, nodes=3)
    status, err = run_in_folder(tmp_path, "run", find.story, "--json")
    assert status == 1 and read_story(find.story).story in err
    # The text begins with the story's sentence, so the error line does not repeat it.
    assert run_in_folder(tmp_path, "run", find.story) == (
        1,
        "capray: not as expected: expect same-write-order\n",
    )
    assert run_in_folder(tmp_path, "run", find.story, "--policy", "abd")[0] == 0


def test_a_counterexample_is_saved_unminimized_if_the_time_budget_runs_out(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The clock runs out as soon as there is a file."""
    clock = SimpleNamespace(monotonic=lambda: 99.0 * any(tmp_path.iterdir()))
    monkeypatch.setattr("capray.addons.searching.api.time", clock)
    [find] = capray.search(AnswersAlone, ["linearizable"], "60s", out=tmp_path)
    assert not find.small and "requests" not in find.scenario
    assert list(recheck_counterexamples(tmp_path)) == [(Path(find.story), "still fails.")]


def test_a_search_from_a_scripted_scenario_keeps_its_requests() -> None:
    steps = ["1s ann locks door at B", "2s write y = 7 at leader", "3s ann writes y = 8 if 7"]
    story = story_from_dict({"policy": "etcd", "nodes": 3, "steps": steps})
    plan = build_search_space(load("etcd"), search_base_from_story(story), ["partition"])
    drawn = generate_schedule(Stream(1, "test"), plan, 48)
    assert (
        drawn.raw["faults"]
        and parse_scenario_quietly(drawn.raw).requests == story.scenario().requests
    )
    again = story_of(drawn, "", ()).scenario()
    assert (again.requests, again.load_us) == (story.scenario().requests, 4_000_000)


def test_a_property_on_an_unknown_or_unmeasured_metric_is_rejected() -> None:
    with pytest.raises(InputError, match="claim: 'lost_wrytes' is not accepted; it takes a metr"):
        capray.search("abd", ["lost_wrytes = 0"], schedules=1, duration="1s")
    with pytest.raises(InputError, match="'leader_changes < 2' is not accepted"):
        capray.search("abd", ["leader_changes < 2"], schedules=1, duration="1s")


@pytest.mark.extended
def test_rechecking_reports_whether_saved_counterexamples_still_fail(tmp_path: Path) -> None:
    [find] = capray.search(AnswersAlone, ["linearizable"], schedules=40, out=tmp_path)
    file = Path(find.story)
    assert list(recheck_counterexamples(tmp_path)) == [(file, "still fails.")]
    file.write_text(file.read_text().replace(find.policy, "abd"))
    assert list(recheck_counterexamples(tmp_path)) == [(file, "now passes.")]


@pytest.mark.extended
def test_the_same_seed_finds_the_same_counterexamples() -> None:
    first, second = (capray.search(AnswersAlone, ["regular"], schedules=20) for _ in "ab")
    assert first == second and first


@pytest.mark.extended
def test_an_exception_in_the_policy_is_reported_as_a_counterexample(tmp_path: Path) -> None:
    finds = capray.search(Stumbles, faults=["crash"], schedules=10, out=tmp_path)
    assert [find.claim for find in finds] == ["runs"]
    assert finds[0].complaint.startswith("KeyError: ")
    with pytest.raises(KeyError):
        simulate(read_story(finds[0].story).scenario(), finds[0].seed)


def test_a_violation_shared_with_the_baseline_policy_is_not_reported() -> None:
    other = f"{__name__}:AnswersAlone"
    assert not capray.search(AnswersAlone, ["linearizable"], against=other, schedules=8)


@pytest.mark.extended
def test_the_withstands_helper_fails_with_the_minimized_schedule() -> None:
    withstands("abd", schedules=3, duration="5s", quiet="1s")
    with pytest.raises(AssertionError, match="not linearizable: .*\n.*\nThe smallest schedule"):
        withstands(AnswersAlone, ["linearizable"], schedules=20)


def no_operations(record: Record) -> str:
    return f"{len(record.history)} operations" if record.history else ""


def somebody_holds_x(replicas: Sequence[Any]) -> str:
    return "x is there" if any(one and one.peek("k0") for one in replicas) else ""


@pytest.mark.extended
def test_a_property_may_be_a_custom_function_or_a_metric_expression() -> None:
    names = [f"{__name__}:no_operations", f"{__name__}:somebody_holds_x", "messages < 10"]
    finds = capray.search("abd", names, schedules=40, duration="3s", quiet="1s")
    assert [find.claim for find in finds] == names
    assert finds[0].complaint == "1 operations" and finds[1].complaint.startswith("x is there, at ")


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (["--claim", "linear"], "claim: 'linear' is not accepted; it takes the name of a property"),
        (["--claim", "search_typo:x"], "claim: 'search_typo:x' is not accepted"),
        (["--claim", "lock_two_holders = 0s"], "claim: 'lock_two_holders = 0s' is not accepted"),
        (
            ["--fault", "fire"],
            "fault: 'fire' is not accepted; it takes one of partition, crash-process",
        ),
        (["--for", "long"], "for: 'long' is not accepted"),
        (["--nodes", "0"], "nodes: 0 is not accepted"),
        (["--set", "colour=red"], "setting: 'colour' is not accepted"),
        (["--against", "abc"], "policy: 'abc' is not accepted"),
        (["--schedules", "-1"], "schedules: -1 is not accepted"),
    ],
)
def test_bad_input_gives_a_single_line_error_and_exit_code_2(
    run_in_folder: Typed, tmp_path: Path, words: list[str], said: str
) -> None:
    status, err = run_in_folder(tmp_path, "search", "--policy", "abd", *words)
    assert status == 2 and err.startswith(f"capray: {said}") and err.count("\n") == 1
    assert not list(tmp_path.iterdir())
