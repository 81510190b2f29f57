"""A verdict on a trial in the words of released versions."""

from __future__ import annotations

from capray.explaining.trial.summary import TrialSummary, _count_anomalies


# ---- linearizability -----------------------------------------------------------------------------
def describe_linearizability(trial: TrialSummary) -> str:
    """Say whether a trial was consistent: `Yes`, `Unknown`, or for example `No: 1 write was
    lost`.
    """
    if trial.truth is None:
        return "Unknown"
    if trial.truth:
        return "Yes"
    anomalies = " and ".join(_count_anomalies(trial.requests))
    return f"No: {anomalies or 'the responses contradicted each other'}"
