"""The section that `capray why` adds to the report of a trial."""

from pathlib import Path

import msgspec

from capray.addons.why import Why
from capray.addons.why.failure_probability_plot import why_section
from capray.common.plain_data import Row
from capray.common.stored_names import FAILURES
from capray.explaining.trial.summary import summarize_trial
from capray.record.record import Record


def render_why_section(file: Path, row: Row, record: Record) -> str:
    """Return the section with the findings in `file`, or "" if they concern an earlier trial."""
    findings = msgspec.json.decode(file.read_bytes(), type=Why)
    if findings.record != row["record"]:
        return ""
    findings = msgspec.structs.replace(findings, end=FAILURES.get(findings.end, findings.end))
    return why_section(summarize_trial(record), findings)
