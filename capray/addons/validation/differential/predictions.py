"""The lines of `verdicts.jsonl`, each of which holds one real trial and what predicted it.

A real trial is evidence for a model only if the model has not changed since, because the trial may
have been used to correct it. So each line keeps a seal, which is the digest that all its
simulated trials had when the real trial was new. Judging the trial again never moves that seal.

Beside its values, a line has their readings (limits.py), which say whether each is only a bound.
"""

import hashlib
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

import msgspec

from capray.addons.real_servers.comparison import compared_metric_as_json, format_comparison
from capray.addons.validation.differential.judge import METRICS, ScheduleVerdict
from capray.addons.validation.differential.limits import reading_as_json
from capray.addons.validation.differential.timeouts import failover_timeout_us
from capray.common.plain_data import Row
from capray.errors import describe_error, invalid_value
from capray.measures.readings import WRITE_OUTAGE, read
from capray.scenario.scenario import Scenario
from capray.sweep.storage.migration.manifests import verdict_line_of_today

VERDICTS = "verdicts.jsonl"


def rules_of_thumb(scenario: Scenario) -> dict[str, float]:
    """Return what an operator would predict from the configured timeout, by metric.

    No write succeeds for one timeout, and the old leader loses what its own client wrote in that
    time. All clients fail for one timeout, and one client fails for the rest of the faults.
    """
    timeout_us, workload, faults = failover_timeout_us(scenario), scenario.workload, scenario.faults
    faulty_us = max(it.at_us + it.for_us for it in faults) - min(it.at_us for it in faults)
    down_us = min(timeout_us, faulty_us)
    return {
        "write_outage_us": timeout_us,
        "lost_writes": workload.rate * (1 - workload.read_share) * timeout_us / 1e6,
        "availability": 1 - (down_us + (faulty_us - down_us) / scenario.nodes) / scenario.load_us,
    }


def describe_differences(verdict: ScheduleVerdict) -> list[str]:
    """Return a phrase for each metric whose real value disagrees with the simulation."""
    return [
        "{}: real {}, simulated {}".format(METRICS[metric.column], *format_comparison(metric))
        for metric in verdict.differences
    ]


def summarize_verdicts(
    verdicts: Sequence[ScheduleVerdict], earlier: Sequence[Row], are_new_trials_fresh: bool
) -> list[Row]:
    """Return one line for each verdict, with the seal that its real trial has in `earlier`.

    A trial that is not in `earlier` gets a seal only if it is fresh, which means that the present
    models were in place when it ran.
    """
    known = {line.get("record"): line for line in earlier}
    lines = []
    for verdict in verdicts:
        digests = [trial["digest"] for trial in verdict.simulated]
        seal = combine_digests(digests) if are_new_trials_fresh else None
        if line := known.get(verdict.row["record"]):
            seal = line.get("seal")
        lines.append(_summarize(verdict, seal))
    return lines


def combine_digests(digests: Iterable[str]) -> str:
    """Return one digest for the records of a schedule's simulated trials."""
    return hashlib.blake2b(" ".join(digests).encode(), digest_size=16).hexdigest()


def has_intact_seal(line: Row) -> bool:
    """Return whether the simulated trials of a line are still those that predicted its real trial.

    A stored seal covers either all simulated trials or only the first.
    """
    return line["seal"] in (combine_digests(line.get("digests", ())), line["first_digest"])


def _summarize(verdict: ScheduleVerdict, seal: str | None) -> Row:
    assert verdict.scenario is not None
    row, trials = verdict.row, verdict.simulated
    values = {
        column: {
            "real": verdict.real[column],
            "rule_of_thumb": estimate,
            "simulated": [trial[column] for trial in trials],
            "real_reading": reading_as_json(verdict.real_readings[column]),
            "simulated_readings": _list_readings(trials, column),
        }
        for column, estimate in rules_of_thumb(verdict.scenario).items()
        if column in verdict.real
    }
    return {
        "schedule": row["label"],
        "policy": row["policy"],
        "server": row["real_server"],
        "record": row["record"],
        "machine_busy": bool(row.get("machine_busy")),
        "is_repeated": verdict.is_repeated,
        "verdict": verdict.verdict,
        "why_undecided": verdict.why_undecided or None,
        "comparison": list(map(compared_metric_as_json, verdict.metrics)),
        "values": values,
        "rejects": {"right": bool(verdict.differences), **verdict.rejects},
        "wrong_outages_us": {
            name: [it[WRITE_OUTAGE] for it in own] for name, own in verdict.wrong_trials.items()
        },
        "wrong_outage_readings": {
            name: _list_readings(own, WRITE_OUTAGE) for name, own in verdict.wrong_trials.items()
        },
        "first_seed": trials[0]["seed"],
        "first_digest": trials[0]["digest"],
        "seeds": [trial["seed"] for trial in trials],
        "digests": [trial["digest"] for trial in trials],
        "seal": seal,
    }


def _list_readings(trials: Sequence[Row], column: str) -> list[Row]:
    return [reading_as_json(read(trial, column)) for trial in trials]


def read_judged_schedules(directory: Path) -> list[Row]:
    """Return the stored lines, or none if the trials were never judged. Raises InputError."""
    path = directory / VERDICTS
    try:
        text = path.read_bytes() if path.exists() else b""
        lines = msgspec.json.Decoder(dict[str, Any]).decode_lines(text)
    except (OSError, msgspec.DecodeError) as error:
        raise invalid_value(
            "file", str(path), f"one JSON object on each line ({describe_error(error)})"
        ) from None
    return [verdict_line_of_today(line) for line in lines]
