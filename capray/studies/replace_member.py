"""To replace a failed server, should you add the new server first or remove the failed server
first?

At 10 s, one of three servers, or one or two of five servers, fail permanently. An administrator
then adds a new server and removes a failed server, in either order, at 30 s and at 70 s. The new
server's process starts 20 s after it is added. At 150 s, the current leader fails too.

Each result gives the longest write outage during the membership change, and says whether the
cluster survived the last failure. The report names the rule of the real database that decides each
outcome.

    python experiments/members.py --scale ci --engine local
    python experiments/members.py --store etcd "etcd, unchecked" --json
"""

from __future__ import annotations

import html
from argparse import ArgumentParser, Namespace
from collections.abc import Iterator, Sequence
from itertools import pairwise, product
from operator import itemgetter
from statistics import median
from typing import Any, NamedTuple

import plotly.graph_objects as go

from capray.plain_data import Row
from capray.record.record import Record
from capray.replica import SECOND, majority
from capray.scenario.scenario import Scenario
from capray.studies.framework.drawing import ColouredCell, describe_trial_count, plot_cell_table
from capray.studies.framework.measured_vs_published import Answer, group_by, render_html_table
from capray.studies.framework.page import Page, Part
from capray.studies.framework.study import Study, select_names
from capray.sweep.grid import Grid, Sweep, Variant
from capray.sweep.run import build_default_row
from capray.theme import DARK, LIGHT, bracket_qualifier

DIED, STEP_1, STEP_2, AGAIN, LAST_LOSS, END = 10, 30, 70, 80, 150, 180  # In seconds.
STARTS = 20  # The seconds from adding the new server until its process starts.
SURVIVED = 160  # A successful write after this second shows that the last failure was survived.
ADD, REMOVE = "add first", "remove first"
ORDERS = (ADD, REMOVE)
PAUSE_S = 5  # An election alone causes no write outage longer than this.
LOAD = {"quiet_us": 0, "workload": {"rate": 4, "read_share": 0.0, "arrivals": "even", "keys": 3}}


_STAY = (
    "etcd always allows an unreachable member to be removed (mayRemoveMember). The quorum is "
    "then {needed} of {size}."
)
_BOTH_DEAD = (
    " The other failed member blocks the addition (mayAddMember), so remove both failed "
    "members first."
)
_IN_STEP = (
    "ZooKeeper proposes a new configuration only if a quorum of the new ensemble is in "
    "sync (isQuorumSynced)."
)
_FILES = (
    "Each server computes the quorum from its own configuration file (ZooKeeper, QuorumMaj). "
    "Once the files list {size} servers, {needed} must be running"
)
_ALONE = (
    "A primary serves writes on its own. A failover needs a majority of all Sentinels "
    "that were ever seen"
)


class StoreConfig(NamedTuple):
    """A database configuration, which is one row of the table of member replacements.

    `added` is the rule that decides the outcome if the new server is added first. `removed` is the
    rule for the other order, and is empty if the same rule applies. With `asks_again`, the
    administrator repeats the addition after the second step, because the first attempt may be
    rejected.
    """

    name: str
    policy: str
    settings: dict[str, Any]
    added: str
    removed: str = ""
    asks_again: bool = False


SENTINEL = {"down_after": "5s", "quorum": 2, "failover_timeout": "10s"}
STORES = (
    StoreConfig(
        "etcd",
        "etcd",
        {},
        "The member that receives the request must have been connected to every voter "
        "for 5 s (etcd, mayAddMember, --strict-reconfig-check). No member can be added "
        "while a voter is down.",
        _STAY,
        asks_again=True,
    ),
    StoreConfig(
        "etcd, unchecked",
        "etcd",
        {"strict_reconfig_check": False},
        "A voter counts as soon as its addition is applied, even if it is not running "
        "(etcd-io/raft, applyConfChange). {run} of {size} voters are running, and the "
        "quorum is {needed}.",
        _STAY,
    ),
    StoreConfig(
        "ZooKeeper, reconfig",
        "zookeeper",
        {"reconfig_enabled": True},
        _IN_STEP + " {run} servers are running, and the quorum is {needed} of {size}.",
        _IN_STEP + " The quorum is {needed} of {size}.",
        asks_again=True,
    ),
    StoreConfig(
        "ZooKeeper, restarts",
        "zookeeper",
        {"restart_pause": "5s"},
        _FILES + ", and {run} are running.",
        _FILES + ".",
    ),
    StoreConfig(
        "Redis, Sentinels reset",
        "redis",
        {**SENTINEL, "reset_sentinels": True},
        _ALONE + ". SENTINEL RESET makes the Sentinels forget the failed ones.",
    ),
    StoreConfig(
        "Redis, not reset",
        "redis",
        SENTINEL,
        _ALONE
        + (
            ", including failed ones. The new Sentinel has not seen the failed ones, so only "
            "it can win, and chance decides whether it asks for votes first."
        ),
    ),
    StoreConfig(
        "PostgreSQL, Patroni",
        "patroni",
        {"ttl": "20s", "loop_wait": "5s", "retry_timeout": "5s"},
        "A new PostgreSQL server copies the leader's data automatically (Patroni, "
        "bootstrap). Its host runs no etcd, so {quorum} of the original {etcds} etcd "
        "members must be running.",
    ),
    StoreConfig(
        "PostgreSQL, repmgr",
        "postgres",
        {"promotion": "automatic", "reconnect_interval": "1s", "rejoin": "never"},
        "A primary serves writes on its own. Its successor must see more than half of "
        "the registered standbys, including failed ones (repmgr, do_election).",
    ),
    StoreConfig(
        "Cassandra, QUORUM",
        "cassandra",
        {"read_consistency": "QUORUM", "write_consistency": "QUORUM"},
        "A write needs two of a row's three replicas, whatever the cluster size. A "
        "joining node takes over its token ranges once it has their data (Cassandra, "
        "bootstrap).",
    ),
)


class ReplacementCase(NamedTuple):
    """A cluster size and the number of its servers that have failed."""

    nodes: int
    dead: int

    @property
    def description(self) -> str:
        return f"{self.nodes} servers, {('one', 'two')[self.dead - 1]} dead"


CASES = (ReplacementCase(3, 1), ReplacementCase(5, 1), ReplacementCase(5, 2))


def case_of(answer: Answer) -> ReplacementCase:
    """Return the cluster size and the number of failed servers that a result describes."""
    return ReplacementCase(answer["servers"], answer["dead"])


class Outcome(NamedTuple):
    """An outcome of a member replacement, with its name in the results, its legend and its colour."""

    name: str
    text: str
    colour: str


GOES_ON = Outcome("goes on", "stays available and survives another failure", DARK["answered"])
REFUSED = Outcome("refused", "rejects the first step and stays available", LIGHT["warn"])
NEXT_LOSS = Outcome("next loss", "stays available until another failure", DARK["stale"])
STOPS = Outcome("stops", "unavailable until the new server runs", LIGHT["rule"])
OUTCOMES = {outcome.name: outcome for outcome in (GOES_ON, REFUSED, NEXT_LOSS, STOPS)}
# The text of a table cell, for the outcomes that show no number.
_CELL_TEXTS = {GOES_ON.name: "available", REFUSED.name: "rejected", NEXT_LOSS.name: "no spare left"}


# ---- The sweep -----------------------------------------------------------------------------------
def options(parser: ArgumentParser) -> None:
    """Add the option that selects the configurations."""
    names = "; ".join(store.name for store in STORES)
    parser.add_argument(
        "--store",
        nargs="+",
        help=f"Run only these configurations. The default is all of them: {names}.",
    )


def sweep_of(given: Namespace) -> Sweep:
    """Build a sweep of each configuration, case and order. Raise InputError for an unknown name."""
    names = select_names("store", given.store, [store.name for store in STORES])
    variants = {
        case: [
            Variant(
                label=f"{store.name} | {case.description} | {order}",
                about={"store": store.name, "case": case.description, "order": order},
                policy=store.policy,
                settings=settings_of(store, case),
                shape="none",
                base={"members": case.nodes, "faults": list(schedule(store, case, order))},
            )
            for store in STORES
            if store.name in names
            for order in ORDERS
        ]
        for case in CASES
    }
    return Sweep(
        name="members",
        variants=tuple(variant for case_variants in variants.values() for variant in case_variants),
        grids=tuple(
            Grid(
                nodes=(case.nodes + 1,),
                durations=("0s",),
                labels=tuple(case_variant.label for case_variant in case_variants),
            )
            for case, case_variants in variants.items()
        ),
        at_us=DIED * SECOND,
        after_us=(END - DIED) * SECOND,
        base=LOAD,
    )


def settings_of(store: StoreConfig, case: ReplacementCase) -> dict[str, Any]:
    """Return a configuration's settings. For repmgr they list all standbys, including the new one."""
    standbys = {"standbys": list(range(1, case.nodes + 1))} if store.policy == "postgres" else {}
    return {**store.settings, **standbys}


def schedule(store: StoreConfig, case: ReplacementCase, order: str) -> Iterator[dict[str, Any]]:
    """Yield the failures and the membership changes of one trial, as the faults of a scenario."""
    new, dead = case.nodes, case.nodes - 1
    added = STEP_1 if order == ADD else STEP_2
    removed = STEP_1 if order == REMOVE else STEP_2
    for node in range(case.nodes - case.dead, case.nodes):
        yield fault("crash-process", DIED, node)
    # Keep the new server's process down until STARTS seconds after its addition.
    yield {**fault("crash-process", 1, new), "for_us": (added + STARTS - 1) * SECOND}
    yield fault("add", added, new)
    yield fault("remove", removed, dead)
    if store.asks_again and order == ADD:
        yield fault("add", AGAIN, new)
    yield {"kind": "crash-process", "at_us": LAST_LOSS * SECOND}


def fault(kind: str, at: int, node: int) -> dict[str, Any]:
    """Return a fault of this kind that hits `node` at second `at`."""
    return {"kind": kind, "at_us": at * SECOND, "nodes": [node]}


# ---- Metrics and answers -------------------------------------------------------------------------
def row_of(scenario: Scenario, record: Record) -> Row:
    """Compute a trial's standard metrics and three more columns.

    They hold the longest write outage from the first step until the last failure, the number of
    writes that succeeded more than 10 s after the last failure, and the reason if the first step
    was rejected.
    """
    answered = sorted(
        (op.complete or 0) / SECOND for op in record.history if op.f == "write" and op.type == "ok"
    )
    changing = [STEP_1, *(at for at in answered if STEP_1 < at < LAST_LOSS), LAST_LOSS]
    first = next(fault for fault in record.faults if fault.at == STEP_1 * SECOND)
    return {
        **build_default_row(scenario, record),
        "beside_pause_s": max(b - a for a, b in pairwise(changing)),
        "beside_end": sum(at > SURVIVED for at in answered),
        "beside_refused": first.note,
    }


def answers(sweep: Sweep, rows: Sequence[Row]) -> list[Answer]:
    """Return one result for each configuration, case and order, in the order of the table."""
    by_label = group_by(rows, lambda row: str(row["label"]))
    place_of = itemgetter("store", "case", "order")
    labels = {place_of(variant.about): variant.label for variant in sweep.variants}
    return [
        answer_of(store, case, order, label, by_label[label])
        for store, case, order in product(STORES, CASES, ORDERS)
        if (label := labels.get((store.name, case.description, order), "")) in by_label
    ]


def answer_of(
    store: StoreConfig, case: ReplacementCase, order: str, label: str, rows: Sequence[Row]
) -> Answer:
    """Classify the typical outcome of the trials of one configuration, case and order."""
    pause = median(row["beside_pause_s"] for row in rows)
    survives = sum(row["beside_end"] > 0 for row in rows) * 2 > len(rows)
    refused = next((row["beside_refused"] for row in rows if row["beside_refused"]), "")
    if pause > PAUSE_S:
        outcome = STOPS
    elif not survives:
        outcome = NEXT_LOSS
    else:
        outcome = REFUSED if refused else GOES_ON
    spares = [row["spare_members"] for row in rows if row["spare_members"] is not None]
    about = {
        "store": store.name,
        "servers": case.nodes,
        "dead": case.dead,
        "order": order,
        "longest_pause_s": round(pause, 1),
        "spare_members": min(spares, default=None),
        "refused": refused,
        "rule": rule_of(store, case, order),
        "trials": len(rows),
    }
    return Answer(measure="outcome", simulated=outcome.name, place=label, about=about)


def rule_of(store: StoreConfig, case: ReplacementCase, order: str) -> str:
    """Return the text of the real database's rule that decides the outcome of this case and order."""
    nodes, dead = case
    size = nodes + 1 if order == ADD else nodes - 1
    text = store.added if order == ADD else store.removed or store.added
    numbers = {"size": size, "needed": majority(size), "etcds": nodes, "quorum": majority(nodes)}
    both = store.name == "etcd" and order == REMOVE and dead > 1
    return text.format(run=nodes - dead, **numbers) + (_BOTH_DEAD if both else "")


def format_case_cell(answer: Answer) -> str:
    """Return the text of the table cell that shows one result of the study."""
    if answer.simulated == STOPS.name:
        return f"{int(answer['longest_pause_s'] + 0.5)} s outage"
    return _CELL_TEXTS[answer.simulated]


# ---- The report ----------------------------------------------------------------------------------
QUESTION = "Should you add a replacement server first, or remove the failed server first?"
IN_A_SENTENCE = {
    "etcd, unchecked": "etcd without strict-reconfig-check",
    "ZooKeeper, restarts": "ZooKeeper with rolling restarts",
}
ANSWER = (
    "Remove the failed server first. If you add the new server first, it counts towards "
    "the quorum before it is running. In that case, {stopping} accepted no writes until "
    "the new server started."
)
SAFE = "None of these configurations had a write outage while the failed server was replaced."
READING = """
<p>One of three servers, or one or two of five servers, fail permanently. An administrator takes
the first step at 30 s and the second step at 70 s. The new server's process starts 20 s after it
is added, as happens if its configuration is missing or wrong at first. At 150 s, the current
leader fails too. "No spare left" means that this last failure makes the cluster unavailable.</p>
<p>etcd and ZooKeeper's reconfig reject a change that would make them unavailable. The
administrator then repeats the addition after the second step.</p>"""


def page(sweep: Sweep, rows: Sequence[Row], answers: Sequence[Answer]) -> Page:
    """Build the report, with the table of outcomes and the rule that decides each outcome."""
    stopping = dict.fromkeys(
        answer["store"] for answer in answers if answer.simulated == STOPS.name
    )
    titles = (IN_A_SENTENCE.get(name) or bracket_qualifier(name) for name in stopping)
    names = " and ".join(f"<b>{html.escape(title)}</b>" for title in titles)
    heads = ("configuration", "case", "order", "outcome", "deciding rule")
    lines = [
        (
            answer["store"],
            case_of(answer).description,
            answer["order"],
            format_case_cell(answer),
            answer["rule"],
        )
        for answer in answers
    ]
    return Page(
        answer=ANSWER.format(stopping=names) if stopping else SAFE,
        figures={"table": figure(answers, CASES)},
        narrow={"table": figure(answers, (CASES[0], CASES[-1]), narrow=True)},
        parts=[Part("Rules that decide each outcome", render_html_table(heads, lines))],
        reading=READING,
    )


def figure(
    answers: Sequence[Answer], cases: Sequence[ReplacementCase], narrow: bool = False
) -> go.Figure:
    """Draw the outcome of each configuration, case and order as a table of coloured cells."""
    stores = list(dict.fromkeys(answer["store"] for answer in answers))
    columns = [(case, order) for case in cases for order in ORDERS]
    # Leave a gap between cases.
    places = [column + 0.25 * (column // 2) for column in range(len(columns))]
    answers = [answer for answer in answers if case_of(answer) in cases]
    boxes = [
        ColouredCell(
            places[columns.index((case_of(answer), answer["order"]))],
            stores.index(answer["store"]),
            OUTCOMES[answer.simulated].colour,
            format_case_cell(answer).replace(" ", "<br>", 1)
            if narrow
            else format_case_cell(answer),
        )
        for answer in answers
    ]
    heads = [
        (f"<b>{case.description.replace(', ', '<br>')}</b><br>" if order == ADD else "<br><br>")
        + (order.replace(" ", "<br>") if narrow else order)
        for case, order in columns
    ]
    trials = describe_trial_count((answer["trials"] for answer in answers), "cell")
    below = 130 if narrow else 60
    drawn = plot_cell_table(
        QUESTION,
        f"{trials}; the new server starts {STARTS} s after it is added",
        boxes,
        {outcome.colour: outcome.text for outcome in OUTCOMES.values()},
        dict(zip(places, heads)),
        [name.replace(", ", "<br>") for name in stores],
        150 + below + 40 * len(stores),
        size=10 if narrow else 12,
    )
    return drawn.update_layout(margin={"t": 150, "l": 74 if narrow else 130, "r": 10, "b": below})


STUDY = Study(
    question=QUESTION,
    sweep=sweep_of,
    options=options,
    row_of=row_of,
    answers=answers,
    page=page,
    seeds={"ci": 1, "default": 5, "full": 20},
    beside=("beside_pause_s", "beside_end", "beside_refused"),
)
