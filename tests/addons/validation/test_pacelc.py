"""The PACELC experiment (experiments/validation/pacelc.py) at reduced size: slopes are what the message
patterns imply; the theorem's bound; how a class is told."""

import msgspec
import pytest

from capray.addons.validation.pacelc import trials as pacelc
from capray.addons.validation.pacelc.report import summarize_pacelc
from capray.commands.experiment import parse_request
from capray.errors import InputError
from capray.record.record import Operation
from capray.reports.study_page import draw
from capray.sweep.run import run_sweep

pytestmark = pytest.mark.extended

NAMES = ["zookeeper", "etcd", "etcd lease reads", "cassandra ONE", "cassandra SERIAL", "crdt"]


def sweep(policies=None, delays=("2ms", "20ms"), seeds=1):
    chosen = ["--policy", *policies] if policies else []
    return parse_request("pacelc", [*chosen, "--seeds", str(seeds), "--delay", *delays])[1]


@pytest.fixture(scope="module")
def done(tmp_path_factory):
    """The rows of a few policies at two delays, and of two of them in the plane; the page."""
    directory = tmp_path_factory.mktemp("pacelc") / "out"
    whole = sweep(NAMES)
    kept = tuple(
        one
        for one in whole.variants
        if one.label.endswith("ms") or one.label.startswith(("etcd |", "cassandra ONE |", "crdt |"))
    )
    rows = run_sweep(msgspec.structs.replace(whole, variants=kept), directory, "local").ordered()
    draw(directory)
    return list(rows), (directory / "report.html").read_text()


def test_latency_grows_with_link_delay_by_the_number_of_sequential_messages(done):
    lines = pacelc.slopes(done[0])
    assert {line.pattern.name for line in lines} == set(NAMES)
    assert [line for line in lines if not line.within] == []
    found = {(line.pattern.name, line.kind, line.role): line.found.mean for line in lines}
    assert found["etcd", "read", "leader"] == pytest.approx(2, abs=0.02)
    assert found["etcd", "write", "other"] == pytest.approx(4, abs=0.02)
    assert ("cassandra ONE", "read", "leader") not in found  # nobody leads


def test_configurations_below_the_lipton_sandberg_bound_are_not_linearizable(done):
    places = {place.pattern.name: place for place in pacelc.build_pacelc_points(done[0])}
    below = {name for name, place in places.items() if place.below_bound}
    assert below == {"cassandra ONE", "crdt"} and all(places[name].broken for name in below)
    classes = {name: place.measured for name, place in places.items()}
    assert classes == {"etcd": "PC/EC", "cassandra ONE": "PA/EL", "crdt": "PA/EL"}


def test_the_report_states_the_added_latency_and_the_configurations_that_never_wait(done):
    assert "No configuration stayed linearizable without waiting for the network." in done[1]
    assert "<b>0 to 60 ms</b> to the median write" in done[1]
    assert "With <b>Cassandra ONE</b> and <b>CRDT</b>, the median read and write wait" in done[1]


def test_the_finding_names_no_cost_and_no_violation_that_the_trials_lack(done):
    rows = [{**row, "linearizable": "valid"} for row in done[0] if row["policy"] == "crdt"]
    finding = summarize_pacelc(pacelc.slopes(rows), pacelc.build_pacelc_points(rows))
    assert "<b>0 ms</b> to the median write" in finding
    assert "was violated" not in finding
    assert "without waiting for the network" not in finding


def test_slopes_come_from_a_formula_and_only_classes_from_a_publication(done):
    compared = [answer for answer in pacelc.answers(done[0]) if answer.published is not None]
    origins = {(answer.measure.partition("_")[0], answer.expected_from) for answer in compared}
    assert origins == {("slope", "formula"), ("class", "publication")}


def test_seeing_no_violation_does_not_contradict_a_published_pa_el_class(done):
    place = next(
        place
        for place in pacelc.build_pacelc_points(done[0])
        if place.pattern.name == "cassandra ONE"
    )
    assert place.within is True and place._replace(broken=0).within is None
    assert place._replace(worst=place.worst._replace(mean=0.5)).within is False


def test_confidence_intervals_stay_within_the_valid_range_of_the_metric(done):
    bad = {
        "provably_stale_read_fraction_during": 0.9,
        "lost_writes": 4,
        "availability_worst_node_during": 0.5,
    }
    rows = [*done[0], *({**row, **bad, "seed": 9} for row in done[0])]
    for place in pacelc.build_pacelc_points(rows):
        for found in (place.stale, place.worst):
            assert found.low is None or 0 <= found.low <= found.high <= 1
        assert place.lost.low == 0 and place.lost.high > 4


def test_the_report_has_its_figures_and_the_json_has_the_published_values(done):
    rows, page = done
    assert all(f"data-{name}" in page for name in ("slopes", "delay", "plane"))
    assert "Lipton and Sandberg" in page and "data-plane" in page
    lines = [answer.as_json() for answer in pacelc.answers(rows)]
    told = {(line["label"], line["measure"]): line for line in lines}
    assert told["cassandra ONE", "class"]["within"] is True
    assert told["etcd", "class"]["published"] is None
    assert told["cassandra SERIAL", "slope_write_other"]["published"] == 6


def test_line_fitting_uses_least_squares():
    assert pacelc.fit_line([(1, 3), (2, 5), (4, 9)]) == (2.0, 1.0)
    slope, base = pacelc.fit_line([(0, 0), (1, 1), (2, 1)])
    assert (round(slope, 6), round(base, 6)) == (0.5, 0.166667)
    assert pacelc.fit_line([(1, 3), (1, 4)]) is None


def test_latency_quantiles_count_successful_requests_from_their_intended_start():
    def op(latency, kind="ok"):
        times = {"invoke": 5, "complete": latency, "intended": 0}
        read = {"process": 0, "node": 0, "f": "read", "key": "x", "value": None, "result": None}
        return Operation(**read, **times, type=kind)

    ops = [op(10), op(30), op(20), op(99, "fail")]
    assert (pacelc.quantile(ops, 50), pacelc.quantile(ops, 99)) == (20, 30)
    assert pacelc.quantile([], 50) is None


@pytest.mark.parametrize(
    "policies, delays, named",
    [
        (["mongo"], ["1ms", "2ms"], "policy"),
        (None, ["1ms", "80ms"], "delay"),
        (None, ["5ms", "5ms"], "delay"),
        (None, ["1", "x"], "delay"),
    ],
)
def test_an_unknown_policy_or_invalid_delays_are_rejected(policies, delays, named):
    with pytest.raises(InputError, match=named):
        sweep(policies, delays)
