"""Generate the manual's tables that need hundreds of trials, mostly comparisons with real servers.

These trials take about twenty minutes, so the tests do not rerun them. Instead, the comment that
marks such a table carries a seal. The seal is a hash of the table's text, of the real measurements
and of the result of the experiment's first trial. `python tests/test_docs_tables.py` reruns a table
whose seal no longer matches, and with `--measure` it reruns every table.
"""

from collections.abc import Callable, Sequence
from functools import cache, partial
from hashlib import sha256
from pathlib import Path
from typing import Any, NamedTuple

from capray.commands.experiment import parse_request
from capray.errors import InputError
from capray.measures.measure import measure
from capray.scenario.scenario import from_dict
from capray.simulation.trial import simulate
from capray.studies.framework.measured_vs_published import Answer, group_by
from capray.studies.framework.study import Study, read_study_results
from capray.studies.kafka_cuts import real_data as kafka
from capray.studies.mongodb import real_data as mongodb
from capray.studies.mongodb.study import tabulate_concerns
from capray.studies.mysql import real_data as mysql
from capray.studies.mysql.study import tabulate_comparison
from capray.studies.postgres_failover import real_data as patroni
from capray.studies.real_servers_data import measured_servers
from capray.studies.transactions import real_data as transactions
from capray.sweep.grid import Sweep, points, scenario_of
from capray.sweep.results import Results
from capray.sweep.run import run_sweep
from support.doc_pages import ROOT, rows
from support.etcd_membership import gaps, trial
from support.postgres_replay import reads_after_commits

# Each experiment's arguments for `capray experiment`, and the real values that it is compared with.
EXPERIMENTS = {
    "failover": ("postgres_failover --cut 120s --real not --seeds 16", []),
    "five": ("real_servers", measured_servers()),
    "patroni": ("postgres_failover --real alone --seeds 16", [one.ranges for one in patroni.REAL]),
    "kafka": ("kafka_cuts", [one.ranges for one in kafka.REAL]),
    "mongodb": ("mongodb", mongodb.REAL),
    "mysql-replicas": ("mysql --only replicas", mysql.REAL),
    "mysql-group": ("mysql --only group", mysql.REAL),
    "mysql-innodb": ("mysql --only innodb", mysql.REAL),
    "transactions": ("transactions", transactions.MEDIANS),
}
# These Cassandra metrics are shown even if they match, because the page discusses them.
OF_CASSANDRA = {
    ("cassandra_rf5_quorum", one) for one in ("av_dur_maj_r", "rec_first_ok_w", "p50_w")
}
KAFKA_FAULTS = {
    "follower_60": "A follower is partitioned for 60 s",
    "kill_10": "The leader is killed for 10 s",
    "leader_30": "The leader is partitioned for 30 s",
    "unplug_30": "The leader's host is down for 30 s",
    "links_60": "The leader cannot reach its followers for 60 s",
}
KAFKA_SETTINGS = {"acks1": "`acks=1`", "all_mi2": "`acks=all` and `min.insync.replicas=2`"}
# Each shown scenario of the transactions experiment: its metric, and the descriptions of both.
TRANSACTIONS = {
    "read, write; read committed": (
        "lost_updates",
        "Transfers that read and then write, at read committed",
        "Lost updates per 1,000 commits",
    ),
    "read, write; repeatable read": (
        "refused",
        "Transfers that read and then write, at repeatable read",
        "Serialization failures (% of attempts)",
    ),
    "on call; read committed": (
        "nobody",
        "Two doctors go off call, at read committed",
        "Write skew (% of rounds)",
    ),
    "cut 60 s": (
        "others_go_on",
        "A client that holds row locks is partitioned for 60 s",
        "Time until other clients get the locks (s)",
    ),
    "cut halfway": (
        "paid_twice",
        "A client is partitioned during its COMMIT and retries",
        "Payments made twice (%)",
    ),
    "synchronous": (
        "forks",
        "Clients read on the primary and on a synchronous standby",
        "Long forks per 1,000 commits",
    ),
    "failover, asynchronous; idle 2 s": (
        "gone",
        "An asynchronous standby is promoted during a partition",
        "Acknowledged transfers lost",
    ),
}
CUT = {"shape": "leader-minority", "for": "10s"}
UNPLUGGED = {"shape": "unplug", "for": "30s"}
# Each case has the policy, a description, the fault, the clients' side and the real result.
CLIENTS = (
    ("etcd", "The leader and a follower are partitioned for 10 s", CUT, None, "54–60"),
    ("etcd", "The leader, a follower and the clients are partitioned for 10 s", CUT, "minority", "0"),
    ("etcd", "Two followers are partitioned for 10 s", {**CUT, "shape": "majority"}, None, "60"),
    ("etcd", "The leader is unplugged for 30 s", UNPLUGGED, None, "77–80"),
    ("zookeeper", "The leader and a follower are partitioned for 10 s", CUT, None, "10.8–12"),
    ("zookeeper", "The leader, a follower and the clients are partitioned for 30 s", {**CUT, "for": "30s"}, "minority", "30.7"),
    ("zookeeper", "The leader is unplugged for 30 s", UNPLUGGED, None, "18.5–20.1"),
    ("zookeeper", "The leader is killed", {"kind": "crash-process", "for": "10s"}, None, "0.7–0.9"),
)  # fmt: skip
# Each case has the level, what a commit waits for, and the real percentage of stale reads.
COMMITS = (
    ("off", "Nothing, so a crash loses up to 0.6 s of writes", None),
    ("local", "The primary's disk", 64),
    ("remote_write", "The standby's memory", 43),
    ("on", "The standby's disk", 6),
    ("remote_apply", "The standby's replay of the commit", 0),
)
D_STARTS = 15
ONE_DEAD = f"1s crash D; 6s crash C; 9s add D; {D_STARTS}s restart D"
NOT_STARTED = f"1s crash D; 6s add D; 9s crash C; {D_STARTS}s restart D"
REMOVED = f"1s crash D; 6s crash C; 9s remove C; 10s add D; {D_STARTS}s restart D"
# Each case has a description, the steps, the settings and the real write outage in seconds.
MEMBERS = (
    ('One member is down, and `member add` is rejected with "unhealthy cluster"', ONE_DEAD, {}, "0"),
    ("One member is down, and a member is added with the health check turned off", ONE_DEAD, {"strict_reconfig_check": False}, "0.8–3.6"),
    ("One member is down and is removed before a member is added", REMOVED, {}, "0"),
    ("A member is added, and another member fails before the new member starts", NOT_STARTED, {}, "1.1–1.5"),
    ("A learner is added, and another member fails before the learner starts", NOT_STARTED, {"new_members": "learner"}, "0"),
)  # fmt: skip


def asked(name: str) -> tuple[Study, Sweep]:
    """Return the study and the sweep of an experiment."""
    experiment, *words = EXPERIMENTS[name][0].split()
    study, sweep, _ = parse_request(experiment, words)
    return study, sweep


@cache
def results(name: str) -> Path:
    """Run an experiment and return its directory. Stored trials are reused if they still hold."""
    sweep, place = asked(name)[1], ROOT / "results" / f"docs-{name}"
    try:
        run_sweep(sweep, place, engine="local")
    except InputError:
        run_sweep(sweep, place, engine="local", fresh=True)
    return place


def answers(name: str) -> Sequence[Answer]:
    """Run an experiment and return its answers."""
    return read_study_results(results(name)).answers


def span(*numbers: float) -> str:
    """Format the range of `numbers` with one decimal, or as one number if both ends are equal."""
    ends = (f"{round(one, 1):g}" for one in (min(numbers), max(numbers)))
    return "–".join(dict.fromkeys(ends))


def simulated_cell(answer: Answer | None) -> str:
    """Format the range of the simulated trials. The cell is empty if nothing was measured."""
    if answer is None or answer["least"] is None:
        return ""
    return span(answer["least"], answer["most"])


def real_cell(answer: Answer | None) -> str:
    """Format the median of the real runs. The cell is empty if nothing was measured."""
    return "" if answer is None or answer.published is None else span(answer.published)


def by_place(
    found: Sequence[Answer], place: Callable[[Answer], str], first: str, heads: dict[str, str]
) -> str:
    """Return a table with a row for each scenario, which `place` names under the heading `first`.

    Each metric in `heads` gets a column of simulated values. If there are real values, each metric
    also gets a column for those.
    """
    cells = {"": simulated_cell}
    if any(one.published is not None for one in found):
        cells = {", real": real_cell, ", simulated": simulated_cell}
    body = []
    for name, group in sorted(group_by(found, place).items()):
        known = {one.measure: one for one in group}
        body.append((name, *(cell(known.get(key)) for key in heads for cell in cells.values())))
    return rows((first, *(head + suffix for head in heads.values() for suffix in cells)), body)


def fault_of(answer: Answer) -> str:
    """Return the description of an answer's fault, without the name of the database."""
    fault = answer.place.partition(": ")[2]
    return (
        fault[:1].upper() + fault[1:] if not fault.startswith(("etcd", "synchronous_")) else fault
    )


def failover() -> str:
    """Tabulate the write outage and the lost writes of each PostgreSQL configuration."""
    heads = {"gap_majority": "Write outage (s)", "lost": "Acknowledged writes lost"}
    return by_place(answers("failover"), lambda one: one["system"], "Configuration", heads)


def beside_five() -> str:
    """Count the real medians of the five databases that match, and tabulate the other medians."""
    found = answers("five")
    body = [
        (
            *(f"`{name}`" for name in (one["system"], one["variant"], one.measure)),
            f"{one.published:.3g}",
            f"{one.simulated:.3g}",
        )
        for one in found
        if one.within is False or (one["system"], one.measure) in OF_CASSANDRA
    ]
    judged = [one.within for one in found if one.within is not None]
    count = (
        f"The simulation matches {sum(judged)} of the {len(judged)} real medians. The table lists "
        "the medians that do not match,\nand three metrics of `cassandra_rf5_quorum` that are "
        "[discussed below](#cassandra)."
    )
    heading = ("Configuration", "Partition", "Metric", "Real median", "Simulated median")
    return f"{count}\n\n{rows(heading, body)}"


def beside_patroni() -> str:
    """Compare each fault that was measured on real Patroni hosts with the simulation."""
    heads = {"promoted": "Promotion (s)", "gap_majority": "Write outage (s)", "lost": "Lost writes"}
    return by_place(answers("patroni"), fault_of, "Fault", heads)


def beside_kafka() -> str:
    """Compare five faults of real Kafka brokers with the simulation, for two producer settings."""

    def place(one: Answer) -> str:
        return f"{KAFKA_FAULTS[one['event']]}, with {KAFKA_SETTINGS[one['setting']]}"

    shown = [
        one
        for one in answers("kafka")
        if one["event"] in KAFKA_FAULTS and one["setting"] in KAFKA_SETTINGS
    ]
    heads = {"new_leader": "New leader (s)", "gap_out": "Write outage (s)", "lost": "Lost writes"}
    return by_place(shown, place, "Fault", heads)


def beside_mongodb() -> str:
    """Compare the MongoDB runs that were made for capray with the simulation."""
    heads = {"elected": "Election (s)", "writable": "Accepts writes (s)", "lost": "Lost writes"}
    own = [one for one in answers("mongodb") if one.about.get("source") == "ours"]
    return by_place([one for one in own if one.measure in heads], fault_of, "Fault", heads)


def mongodb_settings() -> str:
    """Tabulate the effect of a partition on each combination of write and read concern."""
    return rows(*tabulate_concerns(Results(results("mongodb")).rows()))


def beside_mysql(name: str) -> str:
    """Return how many medians of real MySQL servers agree, and a table of the other medians."""
    compared = [one for one in answers(name) if one.within is not None]
    differences = [one for one in compared if not one.within]
    exact = sum(
        round(one["least"], 1) <= one.published <= round(one["most"], 1)
        for one in compared
        if one.within
    )
    count = (
        f"{len(compared) - len(differences)} of {len(compared)} medians agree, and {exact} of them "
        "lie in the simulated range without the tolerance."
    )
    return f"{count}\n\n{rows(*tabulate_comparison(differences))}" if differences else count


def beside_transactions() -> str:
    """Compare one metric of each selected transaction scenario with the simulation."""
    found = answers("transactions")
    body = [
        (*TRANSACTIONS[one.place][1:], real_cell(one), simulated_cell(one))
        for one in found
        if one.place in TRANSACTIONS and TRANSACTIONS[one.place][0] == one.measure
    ]
    yes_or_no = ("others_refused", "is_done")
    plain = [one.within for one in found if one.measure not in yes_or_no and one.published]
    count = (
        f"Without the values that are zero or only yes or no, {sum(map(bool, plain))} of "
        f"{len(plain)} real values lie within that range.\n"
    )
    table = rows(("Scenario", "Metric", "Real median", "Simulated range"), body)
    return counted(lambda: table, "transactions") + count


def commits() -> str:
    """Tabulate the stale reads and the commit latency of each level of `synchronous_commit`."""
    body = []
    for level, waits, real in COMMITS:
        stale, took = reads_after_commits(level, 1200)
        shown = ("", "") if level == "off" else (str(real), f"{100 * stale:.0f}")
        body.append((f"`{level}`", waits, *shown, span(took / 1000)))
    heading = (
        "`synchronous_commit`",
        "What a commit waits for",
        "Stale reads, real (%)",
        "Stale reads, simulated (%)",
        "Median commit latency, simulated (ms)",
    )
    return rows(heading, body)


def silent(steps: str, settings: dict[str, Any], seed: int) -> float:
    """Return the seconds from the start of member D until a write succeeds, or 0 without an outage."""
    record = trial(*steps.split("; "), seed=seed, **settings)
    return max([0.0, *(end - D_STARTS for begin, end in gaps(record) if begin < D_STARTS < end)])


def beside_members() -> str:
    """Compare membership changes of a real etcd cluster with the simulation."""
    body = []
    for what, steps, settings, real in MEMBERS:
        body.append((what, real, span(*(silent(steps, settings, seed) for seed in range(16)))))
    return rows(("Scenario", "Write outage, real (s)", "Write outage, simulated (s)"), body)


def met(policy: str, fault: dict[str, Any], side: str | None, seed: int) -> float:
    """Simulate five clients. Return etcd's availability (%) or ZooKeeper's write outage (s)."""
    waits = {"arrivals": "blocking", "deadline": "60s"} if policy == "zookeeper" else {"rate": 5}
    clients = [{"name": "them", "count": 5, "beside": side}]
    raw = {"policy": policy, "clients": clients, "faults": [{**fault, "at": "5s"}]}
    row = measure(simulate(from_dict({**raw, "workload": waits}), seed))
    if policy == "zookeeper":
        return row["client_gap_them_write_us"] / 1_000_000
    return round(100 * row["client_availability_during_them"])


def beside_clients() -> str:
    """Compare real client libraries that know all servers with the simulation."""
    body = []
    for policy, what, fault, side, real in CLIENTS:
        trials = span(*(met(policy, fault, side, seed) for seed in range(16)))
        unit = "ZooKeeper, write outage (s)" if policy == "zookeeper" else "etcd, availability (%)"
        body.append((unit, what, real, trials))
    return rows(("Database and metric", "Fault", "Real range", "Simulated range"), body)


def counted(table: Callable[[], str], name: str) -> str:
    """Return a table, followed by how many real values of its experiment the simulation covers."""
    judged = [one.within for one in answers(name) if one.within is not None]
    count = (
        f"In the whole experiment, {sum(judged)} of {len(judged)} real values lie within the range "
        "of the simulated trials."
    )
    return f"{table()}\n{count}\n"


# For each table without an experiment, a function that returns its real values and its first trial.
NO_EXPERIMENT: dict[str, Callable[[], object]] = {
    "clients": lambda: f"{CLIENTS}{met('etcd', CUT, None, 0)}",
    "commits": lambda: (COMMITS, reads_after_commits("on", 20)),
    "members": lambda: (MEMBERS, silent(NOT_STARTED, {}, 0)),
}


@cache
def witness(name: str) -> str:
    """Return an experiment's real values and the metrics of its first trial, as text to hash."""
    if name in NO_EXPERIMENT:
        return str(NO_EXPERIMENT[name]())
    study, sweep = asked(name)
    scenario = scenario_of(sweep, next(iter(points(sweep))), 0)
    row = study.row_of(scenario, simulate(scenario, 0))
    found = {key: value for key, value in row.items() if key not in ("record", "messages")}
    return f"{EXPERIMENTS[name]}{found}"


class Measured(NamedTuple):
    """The name of an experiment, and the function that makes a table from its results."""

    experiment: str
    table: Callable[[], str]


MEASURED = {
    "what a failover costs": Measured("failover", failover),
    "MongoDB's settings": Measured("mongodb", mongodb_settings),
    "beside InnoDB": Measured("mysql-innodb", partial(beside_mysql, "mysql-innodb")),
    "beside MySQL's replicas": Measured("mysql-replicas", partial(beside_mysql, "mysql-replicas")),
    "beside Group Replication": Measured("mysql-group", partial(beside_mysql, "mysql-group")),
    "beside five stores": Measured("five", beside_five),
    "beside real clients": Measured("clients", beside_clients),
    "what a commit waits for": Measured("commits", commits),
    "beside real members": Measured("members", beside_members),
    "beside real transactions": Measured("transactions", beside_transactions),
    "beside Patroni": Measured("patroni", partial(counted, beside_patroni, "patroni")),
    "beside Kafka": Measured("kafka", partial(counted, beside_kafka, "kafka")),
    "beside MongoDB": Measured("mongodb", partial(counted, beside_mongodb, "mongodb")),
}


def seal(mark: str, table: str) -> str:
    """Hash a table's text together with the real values and the first trial of its experiment."""
    return sha256(f"{table}{witness(MEASURED[mark].experiment)}".encode()).hexdigest()[:8]
