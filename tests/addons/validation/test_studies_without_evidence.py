"""Studies claim nothing that their trials cannot show, and compare only the measured scenario.

The rows are stored ones, with other flags or with the digest of an edited scenario.
"""

from pathlib import Path

import pytest
from msgspec.structs import replace

from capray.commands.experiment import parse_request
from capray.measures.stored_doubts import STORED_DOUBTS
from capray.reports.study_page import as_plain_text
from capray.sweep.grid import build_trial_scenario, points
from capray.sweep.results import Results

pytestmark = pytest.mark.extended

RESULTS = Path(__file__).parents[3] / "results"
NO_WRITE = {STORED_DOUBTS: {"availability_write": 0.0}}
UNCHECKED = {STORED_DOUBTS: {"unchecked_writes": "keys expire"}}
# For each script: a configuration, its number of compared values, and a setting with another value.
COMPARED = {
    "pacelc": ("cassandra ONE", 1, {"hinted_handoff": False}),
    "partial_partitions": ("ZooKeeper", 3, {"read_mode": "sync"}),
}
EDITS = {
    "nothing": {},
    "setting": {},
    "links": {"link": {"floor_us": 150_000}},
    "disk": {"disk": {"shape": "constant", "value_us": 77_000}},
    "workload": {"workload": {"keys": 7}},
}


def stored_rows(name, sweep):
    labels = {variant.label for variant in sweep.variants}
    rows = Results(RESULTS / f"ci-{name.replace('_', '-')}").rows()
    return [row for row in rows if row["label"] in labels]


@pytest.mark.parametrize(
    ("name", "configuration", "doubts", "claim", "instead"),
    [
        ("ladder", "abd", NO_WRITE, "stayed linearizable and lost no write", "could not be ruled"),
        ("ladder", "abd", UNCHECKED, "No trial lost", "0 of 7 documented guarantees"),
        ("pacelc", "etcd", NO_WRITE, "showed no violation", "(3 unknown)"),
        ("partial_partitions", "Omni-Paxos", UNCHECKED, "stayed available", "loss unknown"),
    ],
)
def test_a_doubt_withdraws_a_claim(name, configuration, doubts, claim, instead):
    study, sweep, _ = parse_request(name, ["--scale", "ci", "--policy", configuration])

    def text(rows):
        page = study.page(sweep, rows, study.answers(sweep, rows))
        return f"{as_plain_text(page.answer)} {page.table}"

    rows = stored_rows(name, sweep)
    assert claim in text(rows)
    doubted = text([row | doubts for row in rows])
    assert claim not in doubted
    assert instead in doubted


@pytest.mark.parametrize("edit", EDITS)
@pytest.mark.parametrize("name", COMPARED)
def test_only_the_measured_scenario_is_compared(name, edit):
    configuration, count, setting = COMPARED[name]
    study, sweep, _ = parse_request(name, ["--scale", "ci", "--policy", configuration])
    changed = setting if edit == "setting" else {}
    variants = [
        replace(it, base=it.base | EDITS[edit], settings=it.settings | changed)
        for it in sweep.variants
    ]
    sweep = replace(sweep, variants=variants)
    digests = {
        it.variant.label: build_trial_scenario(sweep, it, 0).digest() for it in points(sweep)
    }
    rows = stored_rows(name, sweep)
    answers = study.answers(sweep, [row | {"scenario": digests[row["label"]]} for row in rows])
    compared = [it for it in answers if it.expected_from in ("publication", "real servers")]
    assert len(compared) == (count if edit == "nothing" else 0)
