"""The manual's tables that take hundreds of trials, most of them beside real servers.

They take some twenty minutes, so no quick test makes them again. Each has a seal in its mark instead,
of its text, of the real numbers, and of what its experiment's first trial gives. A table is
measured anew where its seal is broken, or with `python tests/test_docs_tables.py --measure`.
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
from capray.studies.mysql.study import tabulate_comparison, tabulate_modes
from capray.studies.postgres_failover import real_data as patroni
from capray.studies.real_servers_data import measured_servers
from capray.studies.transactions import real_data as transactions
from capray.sweep.grid import Sweep, points, scenario_of
from capray.sweep.results import Results
from capray.sweep.run import run_sweep
from support.doc_pages import ROOT, rows
from support.etcd_membership import gaps, trial
from support.postgres_replay import reads_after_commits

# name -> the words of `capray experiment`, and the real numbers that it is held against
EXPERIMENTS = {
    "failover": ("postgres_failover --cut 120s --real not --seeds 16", []),
    "five": ("real_servers", measured_servers()),
    "patroni": ("postgres_failover --real alone --seeds 16", [one.ranges for one in patroni.REAL]),
    "kafka": ("kafka_cuts", [one.ranges for one in kafka.REAL]),
    "mongodb": ("mongodb", mongodb.REAL),
    "mysql-replicas": ("mysql --only modes replicas", mysql.REAL),
    "mysql-group": ("mysql --only group", mysql.REAL),
    "mysql-innodb": ("mysql --only innodb", mysql.REAL),
    "transactions": ("transactions", transactions.MEDIANS),
}
# shown beside all that are not met
OF_CASSANDRA = {
    ("cassandra_rf5_quorum", one) for one in ("av_dur_maj_r", "rec_first_ok_w", "p50_w")
}
KAFKA_FAULTS = ("follower_60", "kill_10", "leader_30", "unplug_30", "links_60")
# the settings that are shown, each with one measure
TRANSACTIONS = {
    "read, write; read committed": "lost_updates",
    "read, write; repeatable read": "refused",
    "on call; read committed": "nobody",
    "cut 60 s": "others_go_on",
    "cut halfway": "paid_twice",
    "synchronous": "forks",
    "failover, asynchronous; idle 2 s": "gone",
}
CUT = {"shape": "leader-minority", "for": "10s"}
UNPLUGGED = {"shape": "unplug", "for": "30s"}
# the store, what happens, the clients' side, what real clients met
CLIENTS = (
    ("etcd", "leader and another cut off for 10 s", CUT, None, "54–60"),
    ("etcd", "the same, clients on their side", CUT, "minority", "0"),
    ("etcd", "two followers cut off for 10 s", {**CUT, "shape": "majority"}, None, "60"),
    ("etcd", "leader unplugged for 30 s", UNPLUGGED, None, "77–80"),
    ("zookeeper", "leader and another cut off for 10 s", CUT, None, "10.8–12"),
    ("zookeeper", "for 30 s, clients on their side", {**CUT, "for": "30s"}, "minority", "30.7"),
    ("zookeeper", "leader unplugged for 30 s", UNPLUGGED, None, "18.5–20.1"),
    ("zookeeper", "leader killed", {"kind": "crash-process", "for": "10s"}, None, "0.7–0.9"),
)
# the level, what it waits for, the percent of reads that a real standby answered stale
COMMITS = (
    ("off", "nothing: a crash takes up to 0.6 s of writes", None),
    ("local", "the primary's disk", 64),
    ("remote_write", "the standby's memory", 43),
    ("on", "its disk", 6),
    ("remote_apply", "its replay", 0),
)
D_STARTS = 15
ONE_DEAD = f"1s crash D; 6s crash C; 9s add D; {D_STARTS}s restart D"
NOT_STARTED = f"1s crash D; 6s add D; 9s crash C; {D_STARTS}s restart D"
REMOVED = f"1s crash D; 6s crash C; 9s remove C; 10s add D; {D_STARTS}s restart D"
# what is done, its steps and settings, real seconds without a write after the newcomer's start
MEMBERS = (
    ('one dead, `member add`: "unhealthy cluster"', ONE_DEAD, {}, "0"),
    ("the same, unchecked", ONE_DEAD, {"strict_reconfig_check": False}, "0.8–3.6"),
    ("one dead, removed, one added", REMOVED, {}, "0"),
    ("one added and not started, one dies", NOT_STARTED, {}, "1.1–1.5"),
    ("the same as a learner", NOT_STARTED, {"new_members": "learner"}, "0"),
)


def asked(name: str) -> tuple[Study, Sweep]:
    """An experiment, and its sweep."""
    experiment, *words = EXPERIMENTS[name][0].split()
    study, sweep, _ = parse_request(experiment, words)
    return study, sweep


@cache
def results(name: str) -> Path:
    """Where an experiment's trials are; those of an earlier run serve while capray repeats them."""
    sweep, place = asked(name)[1], ROOT / "results" / f"docs-{name}"
    try:
        run_sweep(sweep, place, engine="local")
    except InputError:
        run_sweep(sweep, place, engine="local", fresh=True)
    return place


def answers(name: str) -> Sequence[Answer]:
    """What an experiment answers."""
    return read_study_results(results(name)).answers


def span(*numbers: float) -> str:
    """From the least to the most, in tenths; once where they are alike."""
    ends = (f"{round(one, 1):g}" for one in (min(numbers), max(numbers)))
    return "–".join(dict.fromkeys(ends))


def cell(answer: Answer | None) -> str:
    """The real median, if any, and the range of the trials; once where they are alike."""
    if answer is None or answer["least"] is None:
        return ""
    trials = span(answer["least"], answer["most"])
    if answer.published is None or span(answer.published) == trials:
        return trials
    return f"{span(answer.published)}; {trials}"


def by_place(
    found: Sequence[Answer], place: Callable[[Answer], str], first: str, heads: dict[str, str]
) -> str:
    """A row for each place, and a column for each measure that has a head."""
    body = []
    for name, group in sorted(group_by(found, place).items()):
        known = {one.measure: one for one in group}
        body.append((name, *(cell(known.get(measure)) for measure in heads)))
    return rows((first, *heads.values()), body)


def failover() -> str:
    """What each set-up of PostgreSQL gives up."""
    heads = {"gap_majority": "seconds without a write", "lost": "acknowledged writes lost"}
    return by_place(answers("failover"), lambda one: one["system"], "set-up", heads)


def beside_five() -> str:
    """How many medians of the five stores are met, and those that are not."""
    found = answers("five")
    body = [
        (
            one["system"],
            one["variant"],
            f"`{one.measure}`",
            f"{one.published:.3g}; {one.simulated:.3g}",
        )
        for one in found
        if one.within is False or (one["system"], one.measure) in OF_CASSANDRA
    ]
    judged = [one.within for one in found if one.within is not None]
    count = (
        f"Of {len(judged)} real medians, {sum(judged)} are met. The others, and three of Cassandra:"
    )
    return f"{count}\n\n{rows(('store', 'cut', 'measure', 'real; simulated'), body)}"


def beside_patroni() -> str:
    """Each measured setting of Patroni."""
    heads = {"promoted": "new primary", "gap_majority": "without a write", "lost": "writes lost"}
    return by_place(answers("patroni"), lambda one: one.place.partition(": ")[2], "fault", heads)


def beside_kafka() -> str:
    """Five faults, each under two settings."""

    def place(one: Answer) -> str:
        return f"{kafka.EVENTS[one['event']].says}; {kafka.SETTINGS[one['setting']].says}"

    shown = [
        one
        for one in answers("kafka")
        if one["event"] in KAFKA_FAULTS and one["setting"] in ("acks1", "all_mi2")
    ]
    heads = {"new_leader": "new leader", "gap_out": "no lasting write", "lost": "writes lost"}
    return by_place(shown, place, "fault", heads)


def beside_mongodb() -> str:
    """Our own runs of MongoDB."""
    heads = {"elected": "new primary", "writable": "it takes writes", "lost": "writes lost"}
    own = [one for one in answers("mongodb") if one.about.get("source") == "ours"]
    shown = [one for one in own if one.measure in heads]
    return by_place(shown, lambda one: one.place.partition(": ")[2], "fault", heads)


def mongodb_settings() -> str:
    """What each setting of MongoDB gives up."""
    return rows(*tabulate_concerns(Results(results("mongodb")).rows()))


def mysql_modes() -> str:
    """Return the table of what each mode of MySQL loses and how long it is down."""
    return rows(*tabulate_modes(answers("mysql-replicas")))


def beside_mysql(name: str) -> str:
    """Return how many medians of real MySQL servers agree, and a table of the other medians."""
    compared = [one for one in answers(name) if one.within is not None]
    differences = [one for one in compared if not one.within]
    count = f"{len(compared) - len(differences)} of {len(compared)} medians agree."
    return f"{count}\n\n{rows(*tabulate_comparison(differences))}" if differences else count


def beside_transactions() -> str:
    """One measure each of a few settings."""
    shown = [one for one in answers("transactions") if TRANSACTIONS.get(one.place) == one.measure]
    body = [(one.place, transactions.MEASURES[one.measure], cell(one)) for one in shown]
    yes_or_no = ("others_refused", "is_done")
    figures = (one for one in answers("transactions") if one.measure not in yes_or_no)
    plain = [one.within for one in figures if one.published]
    count = f"Of the {len(plain)} that are neither 0 nor a yes or no, {sum(map(bool, plain))} do.\n"
    return (
        counted(lambda: rows(("setting", "measure", "real; trials"), body), "transactions") + count
    )


def commits() -> str:
    """What each level of `synchronous_commit` waits for, and what that buys."""
    body = []
    for level, waits, real in COMMITS:
        stale, took = reads_after_commits(level, 1200)
        shown = "" if level == "off" else f"{real}; {100 * stale:.0f}"
        body.append((f"`{level}`", waits, shown, f"{span(took / 1000)} ms"))
    return rows(("`synchronous_commit`", "waits for", "% stale: real; here", "median"), body)


def silent(steps: str, settings: dict[str, Any], seed: int) -> float:
    """For how long after D's start nobody's write is answered; 0 where service had gone on."""
    record = trial(*steps.split("; "), seed=seed, **settings)
    return max([0.0, *(end - D_STARTS for begin, end in gaps(record) if begin < D_STARTS < end)])


def beside_members() -> str:
    """etcd's members, as they come and go."""
    body = []
    for what, steps, settings, real in MEMBERS:
        body.append((what, real, span(*(silent(steps, settings, seed) for seed in range(16)))))
    return rows(("steps", "real", "trials"), body)


def met(policy: str, fault: dict[str, Any], side: str | None, seed: int) -> float:
    """What five clients meet: etcd's percent answered, ZooKeeper's seconds without a write."""
    waits = {"arrivals": "blocking", "deadline": "60s"} if policy == "zookeeper" else {"rate": 5}
    clients = [{"name": "them", "count": 5, "beside": side}]
    raw = {"policy": policy, "clients": clients, "faults": [{**fault, "at": "5s"}]}
    row = measure(simulate(from_dict({**raw, "workload": waits}), seed))
    if policy == "zookeeper":
        return row["client_gap_them_write_us"] / 1_000_000
    return round(100 * row["client_availability_during_them"])


def beside_clients() -> str:
    """Clients that know all servers."""
    body = []
    for policy, what, fault, side, real in CLIENTS:
        trials = span(*(met(policy, fault, side, seed) for seed in range(16)))
        unit = "ZooKeeper, seconds without service" if policy == "zookeeper" else "etcd, % answered"
        body.append((unit, what, real, trials))
    return rows(("store", "what happens", "real", "trials"), body)


def counted(table: Callable[[], str], name: str) -> str:
    """A table, and how many of all its experiment's real numbers lie among the trials."""
    judged = [one.within for one in answers(name) if one.within is not None]
    count = f"Of the experiment's {len(judged)} real numbers, {sum(judged)} lie among the trials."
    return f"{table()}\n{count}\n"


# tables of no experiment -> their real numbers, and their first trial
NO_EXPERIMENT: dict[str, Callable[[], object]] = {
    "clients": lambda: f"{CLIENTS}{met('etcd', CUT, None, 0)}",
    "commits": lambda: (COMMITS, reads_after_commits("on", 20)),
    "members": lambda: (MEMBERS, silent(NOT_STARTED, {}, 0)),
}


@cache
def witness(name: str) -> str:
    """An experiment's real numbers, and what its first trial measures but for counts of work."""
    if name in NO_EXPERIMENT:
        return str(NO_EXPERIMENT[name]())
    study, sweep = asked(name)
    scenario = scenario_of(sweep, next(iter(points(sweep))), 0)
    row = study.row_of(scenario, simulate(scenario, 0))
    found = {key: value for key, value in row.items() if key not in ("record", "messages")}
    return f"{EXPERIMENTS[name]}{found}"


class Measured(NamedTuple):
    """A table, and the experiment that it is made of."""

    experiment: str
    table: Callable[[], str]


MEASURED = {
    "what a failover costs": Measured("failover", failover),
    "MongoDB's settings": Measured("mongodb", mongodb_settings),
    "MySQL's modes": Measured("mysql-replicas", mysql_modes),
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
    """What changes with a table, with the real numbers, and with its experiment's first trial."""
    return sha256(f"{table}{witness(MEASURED[mark].experiment)}".encode()).hexdigest()[:8]
