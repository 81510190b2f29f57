"""Find the premises that keep a condition of `--require` from passing, and describe premises."""

from collections.abc import Iterable

from capray.addons.configs.cluster import ClusterConfig, StatedPremise
from capray.common.theme import join_names
from capray.measures.measure import definition_of, phase_of

_OF_WRITES = ("lost_writes", "lost_write_time_us", "write_outage_us", "durable_write_outage_us")
_OF_REPLICAS = ("slowest_node_write_outage_us", "convergence_us", "restart_time_us")
_SCOPES = {
    "reads": " This matters only to conditions on metrics that count reads.",
    "recovery": " This matters only to conditions that include the time after a fault.",
    "replicas": " This does not matter to conditions on lost writes or on the write outage.",
}
_STATUSES = {"files": "settled by the files", "option": "settled by an option"}


def affects(premise: StatedPremise, column: str) -> bool:
    """Return whether a metric can differ if a premise is false. That is true of any custom metric."""
    metric = definition_of(column)
    match premise.affects:
        case "reads":
            return metric not in map(definition_of, (*_OF_WRITES, *_OF_REPLICAS))
        case "recovery":
            is_early = phase_of(column) in ("before", "during")
            return not is_early and metric not in map(definition_of, _OF_WRITES)
        case "replicas":
            return metric not in map(definition_of, _OF_WRITES)
        case "all":
            return True


def find_premises(
    config: ClusterConfig | None, status: str, columns: Iterable[str]
) -> list[StatedPremise]:
    """Return the premises that have a status, and that affect any of the metrics in `columns`."""
    columns = list(columns)
    return [
        premise
        for premise in (config.premises if config else ())
        if premise.status == status and any(affects(premise, column) for column in columns)
    ]


def name_open_premises(premises: Iterable[StatedPremise]) -> str:
    """Return a clause that names those of the `premises` which are open, or ""."""
    names = [f"`{premise.name}`" for premise in premises if premise.status == "open"]
    clause = "the premise {} is open" if len(names) == 1 else "the premises {} are open"
    return clause.format(join_names(names)) if names else ""


def describe_premise(premise: StatedPremise) -> str:
    """Return a premise's name, status and value. An open premise also gets the way to settle it."""
    heading = f"{premise.name} ({_STATUSES.get(premise.status, premise.status)})"
    if premise.status in _STATUSES:
        return f"{heading}: {premise.value[0].upper()}{premise.value[1:]}."
    assumption = f"{heading}: It is assumed that {premise.value}."
    if premise.status == "accepted":
        return assumption
    remedy = premise.remedy or "accept the premise if the assumption is close enough"
    return f"{assumption}{_SCOPES.get(premise.affects, '')} Check {premise.command}, and {remedy}."


def describe_assumed_premises(config: ClusterConfig) -> str:
    """Return a clause with the value of each premise that is open or only accepted, or ""."""
    assumed = [premise for premise in config.premises if premise.status not in _STATUSES]
    clauses = "; ".join(f"that {premise.value} ({premise.name})" for premise in assumed)
    return clauses and f"it is assumed {clauses}"
