"""Why a trial ended badly: on stores whose every decisive moment is known."""

import sys
import threading
from functools import cache
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import msgspec
import pytest
from support.contention import contended

from capray.addons.play.animation.select_compared_policies import build_session_from_file
from capray.addons.why import Why, why
from capray.addons.why.describe_findings import explain_bad_outcome
from capray.addons.why.failure_probability_plot import draw_why, why_section
from capray.addons.why.narrate_events import narrate_events_until
from capray.addons.why.reseeded_trial_forks import ForkRunner
from capray.commands.support.trials.trial_options import NamedTrial
from capray.commands.why import explain, find_failure_causes
from capray.errors import InputError, TrialsFailed
from capray.explaining.trial.summary import summarize_trial
from capray.ray_actors.engines.process_pool import ProcessPool
from capray.replica import Replica
from capray.scenario.scenario import Scenario
from capray.scenario.stories.story import story_from_dict
from capray.simulation.reseed import reseed_trial
from capray.simulation.trial import Trial, simulate

pytestmark = pytest.mark.slow

S = 1_000_000


class Coin(Replica):
    """One server that tosses a coin at 2.5 s. One time in four it answers from then on what was
    written first."""

    raises = False

    def on_start(self) -> None:
        self.written: dict[str, list[Any]] = {}
        self.forgetful = False
        self.set_timer("coin", 2_500_000)

    def on_timer(self, name: str) -> None:
        self.forgetful = self.stream.below(4) == 0
        assert not self.raises or self.forgetful, "the other side"

    def on_request(self, request: Any) -> None:
        there = self.written.setdefault(request.key, [])
        if request.f == "write":
            there.append(request.value)
            self.applied(request.key, request.value, (len(there),), tuple(there[-2:-1]))
            self.reply(request.id, "ok")
        else:
            self.reply(request.id, "ok", (there or [None])[0 if self.forgetful else -1])


class Edgy(Coin):
    """The same, and its process ends where the coin shows the other side."""

    raises = True


def tossed(policy: str = "Coin", **more: Any) -> Scenario:
    load = {"rate": 20, "keys": 1, "read_share": 0.5}
    raw = {"policy": f"{__name__}:{policy}", "nodes": 1, "duration": "4s", "quiet": "100ms"}
    return contended({**raw, "workload": {**load, "deadline": "1s"}, **more})


def unlucky(scenario: Scenario) -> int:
    """The first seed under which the coin falls so."""
    return next(
        seed
        for seed in range(100)
        if Trial(scenario, seed).nodes[0].stream.below(4) == 0  # its first draw
    )


@cache
def answer() -> Why:
    """Why the coin's unlucky trial ended so."""
    found = why(tossed(), unlucky(tossed()))
    assert found is not None
    return found


@pytest.fixture(autouse=True)
def here(monkeypatch: pytest.MonkeyPatch) -> None:
    """A policy is found by its module's name. Few runs suffice where so much is known."""
    monkeypatch.setattr("capray.addons.why.root_cause_search.MOST_RUNS", 5)
    monkeypatch.setitem(sys.modules, __name__, sys.modules[__name__])


def test_reseeding_a_trial_keeps_its_past_and_changes_its_future() -> None:
    cut = {"shape": "0|1,2", "at": "1s", "for": "500ms"}
    scenario = contended({"policy": "etcd", "nodes": 3, "duration": "4s", "faults": [cut]})
    histories = []
    for luck in (0, 1, 1):
        trial = Trial(scenario, 3)
        trial.advance(2 * S)
        if luck:
            reseed_trial(trial, luck)
        trial.advance(scenario.end_us)
        histories.append(trial.build_record().history)
    own, other, again = histories
    assert other == again
    for one in (own, other):
        written = [op.value for op in one if op.f == "write"]
        assert len(set(written)) == len(written)
    early = [[op for op in one if op.complete and op.complete <= 2 * S] for one in histories]
    late = [[op.invoke for op in one if op.invoke > 3 * S and not op.final] for one in histories]
    assert early[0] == early[1] and early[0]
    assert not set(late[0]) & set(late[1]) and late[0]


@pytest.mark.extended
def test_a_failure_caused_by_chance_is_traced_to_the_decisive_event() -> None:
    found = answer()
    assert found.by_luck and found.end == "stale-reads" and found.turn is not None
    before, after = found.turn
    assert after.at == 2_500_000 and after.share == 1 and before.at < after.at
    low, high = before.range
    assert low < 0.25 < high  # the coin's own
    assert [event.description for event in found.events] == ["the timer `coin` of node 0 fired"]
    assert explain_bad_outcome(found)[1] == (
        "The failure became certain at 2.5 s, when the timer `coin` of node 0 fired."
    )
    named = why(tossed(), unlucky(tossed()), names=("Ann", "Bob", "Cy"))
    assert named is not None and named.events[0].description == "the timer `coin` of Ann fired"
    assert msgspec.json.decode(msgspec.json.encode(found), type=Why) == found


@pytest.mark.extended
def test_a_failure_caused_by_the_schedule_is_traced_to_the_decisive_fault() -> None:
    slow = {"kind": "skew", "nodes": [1], "offset": "1ms", "at": "1s", "for": "500ms"}
    cut = {"shape": "0|1,2", "at": "2s", "for": "1s"}
    load = {"rate": 10, "deadline": "1s"}
    raw = {"policy": "rdbms", "nodes": 3, "duration": "4s", "workload": load}
    scenario = contended({**raw, "faults": [slow, cut]})
    found = why(scenario)
    assert found is not None and not found.by_luck and found.end == "unavailable"
    assert found.turn is not None and [one.at for one in found.turn] == [2 * S - 1, 2 * S]
    assert explain_bad_outcome(found)[1] == (
        "The failure became certain at 2 s, when 1 of 3 nodes, the leader, was isolated for 1 s."
    )


@pytest.mark.extended
def test_every_fault_necessary_for_the_failure_is_named() -> None:
    """A write has no majority only where two are gone; a clock that is set does not matter."""
    steps = ["100ms partition A|B,C for 2s", "300ms skew C by 1s", "500ms crash-process B for 2s"]
    story = story_from_dict({"policy": "abd", "nodes": 3, "steps": [*steps, "1s write x = 1 at C"]})
    found = why(story.scenario(), names=story.node_names())
    assert found is not None and [one.at for one in found.needed] == [100_000, 500_000]
    what, _, took, _ = explain_bad_outcome(found)
    assert what.endswith(
        "caused the failure: 5 of 5 trials with other seeds had failed requests too."
    )
    assert took.startswith("The failure needs all of these 2 faults: at 0.1 s 1 of 3 ")
    assert "for 2 s (A); at 0.5 s " in took and took.endswith("for 2 s (B).")


def test_timer_events_are_described_without_code_identifiers() -> None:
    trial = Trial(contended({"policy": "kafka", "nodes": 3, "duration": "1s"}), 0)
    said = {
        one.description
        for one in narrate_events_until(trial, 700_000, trial.build_record(0), "ABC")
    }
    timers = [one for one in said if " fired" in one]
    assert timers and all(", and now it " in one for one in timers)
    assert not any("_" in one or "{" in one for one in said)


def last_invocation(record):
    return record.history[-1].invoke


def test_forks_give_the_same_results_as_replays_in_a_process_with_threads() -> None:
    forks = ForkRunner(tossed(), 1, 3 * S, last_invocation)
    done = threading.Event()
    threading.Thread(target=done.wait).start()
    with ProcessPool(1) as here, ProcessPool() as workers:
        workers.size = 2
        replayed = forks.run_forks(here, S, range(5))
        done.set()
        assert forks.run_forks(workers, S, range(5)) == replayed
    assert len(set(replayed)) == 5


def test_a_trial_without_the_failure_gets_no_explanation() -> None:
    scenario = tossed()
    lucky = next(s for s in range(9) if Trial(scenario, s).nodes[0].stream.below(4))
    assert why(scenario, lucky) is None
    assert why(scenario, unlucky(scenario), "lost-writes") is None
    with pytest.raises(
        InputError, match="end: 'sad' is not accepted; it takes one of lost-writes, "
    ):
        why(scenario, 0, "sad")


def test_a_policy_exception_in_a_reseeded_run_is_reported() -> None:
    scenario = tossed("Edgy")
    with pytest.raises(TrialsFailed, match="the other side"):
        why(scenario, unlucky(scenario))


STORY = """
story = "B cannot reach the server"
policy = "rdbms"
nodes = 2
steps = '''
1s     partition A|B for 3s
1500ms write x = 1 at B
'''
"""


@pytest.mark.extended
def test_an_interactive_session_shows_the_decisive_moment_only_for_the_analysed_steps(
    tmp_path: Path,
) -> None:
    (tmp_path / "story.toml").write_text(STORY)
    stage = build_session_from_file(tmp_path / "story.toml", [], [], {})
    assert stage.show().turns == []
    stage.turns = find_failure_causes(stage)
    [turn] = stage.show().turns
    assert turn.at == S and turn.says.endswith("was isolated for 3 s (A).")
    assert stage.show(["1s partition A|B for 1s"]).turns == []


def test_the_figure_labels_the_decisive_event() -> None:
    found, trial = answer(), summarize_trial(simulate(tossed(), unlucky(tossed())))
    for wide in (True, False):
        drawn = ElementTree.fromstring(draw_why(trial, found, "<Coin>", wide))
        said = [text.text for text in drawn.iter("{http://www.w3.org/2000/svg}text")]
        assert "<Coin>" in said and "decisive event at 2.5 s" in said and "100%" in said
    section = why_section(trial, found)
    assert "decisive event at 2.5 s" in section and "<Coin>" not in section


@pytest.mark.extended
def test_the_report_in_the_output_directory_shows_the_cause_of_the_failure(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("capray.addons.why.why", lambda *_: answer())
    monkeypatch.setattr("capray.reports.results_directory.keep_lesson", lambda _: None)
    trial = NamedTrial(scenario=tossed(), seed=unlucky(tossed()))
    explain(trial, "", None, tmp_path / "new", False)
    assert capsys.readouterr().out.splitlines() == [
        *explain_bad_outcome(answer()),
        f"Report: {tmp_path / 'new' / 'report.html'}",
    ]
    page = (tmp_path / "new" / "report.html").read_text()
    assert "Cause of the failure" in page and "decisive event at 2.5 s" in page
    (tmp_path / "why.txt").write_text("somebody's own")
    with pytest.raises(InputError, match="a new or empty directory"):
        explain(trial, "", None, tmp_path, False)
