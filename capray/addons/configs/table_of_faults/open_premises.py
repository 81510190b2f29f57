"""Find the premises that keep a condition of `--require` from passing, and describe premises."""

from collections.abc import Iterable, Sequence

from capray.addons.configs.cluster import ClusterConfig, StatedPremise
from capray.common.theme import join_names
from capray.measures.measure import definition_of, phase_of

ACCEPT_OPTION = "--accept-unmodelled"
_OF_WRITES = ("lost_writes", "lost_write_time_us", "write_outage_us", "durable_write_outage_us")
_OF_REPLICAS = ("slowest_node_write_outage_us", "convergence_us", "restart_time_us")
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


def name_open_premises(config: ClusterConfig | None, column: str) -> str:
    """Return a clause that names the open premises of a condition on `column`, or ""."""
    names = [premise.name for premise in find_premises(config, "open", [column])]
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
    return f"{assumption} Check {premise.command}{premise.remedy and f', and {premise.remedy}'}."


def list_open_premises(config: ClusterConfig | None, columns: Iterable[str]) -> list[str]:
    """Return a line for each open premise of conditions on `columns`, and one on accepting them."""
    premises = find_premises(config, "open", columns)
    if not premises:
        return []
    options = " ".join(f"{ACCEPT_OPTION} {premise.name}" for premise in premises)
    return [
        "A premise is a fact that decides the result, and it is open if your files do not state it:",
        *_as_bullets(premises),
        f"Accept each remaining premise that is true of your cluster: {options}",
    ]


def list_accepted_premises(config: ClusterConfig | None, columns: Iterable[str]) -> list[str]:
    """Return the lines that repeat the accepted premises after conditions on `columns` have passed."""
    premises = find_premises(config, "accepted", columns)
    heading = "The conditions hold, provided that the premises which you accepted are true:"
    return [heading, *_as_bullets(premises)] if premises else []


def describe_assumed_premises(config: ClusterConfig) -> str:
    """Return a clause with the value of each premise that is open or only accepted, or ""."""
    assumed = [premise for premise in config.premises if premise.status not in _STATUSES]
    clauses = "; ".join(f"that {premise.value} ({premise.name})" for premise in assumed)
    return clauses and f"it is assumed {clauses}"


def _as_bullets(premises: Sequence[StatedPremise]) -> list[str]:
    return [f"  - {describe_premise(premise)}" for premise in premises]
