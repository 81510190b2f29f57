"""A request timed out if its policy or client says so. Only imported histories are judged by text."""

from collections import defaultdict

import pytest
from msgspec.structs import replace
from support.contention import contended
from support.operations import operation

import capray
from capray.commands.terminal.run_output.story_outcome_text import describe_failure
from capray.measures.inputs.timeouts import has_timed_out
from capray.measures.story_expectations import classify_response
from capray.replica import Replica
from capray.replica.validation import find_policy_problem
from capray.simulation.windowed import simulate_in_windows

MS = 1000
WORDED, DECLARED = "not the leader, retry after the election timeout", "no quorum"
PERIOD = {"at": "1s", "for": "5s"}
PARTITION = PERIOD | {"shape": "0|1,2"}
STOPPED = PERIOD | {"kind": "crash-process", "nodes": [0]}
SLOW = {"kind": "link", "at": "0s", "delay": "100ms"}
NO_HOST = "could not connect: no host takes writes"


class Refuser(Replica):
    """A policy whose reads time out, and which rejects every write."""

    timeout_errors = (DECLARED,)

    def on_request(self, request):
        self.reply(request.id, "fail", error=DECLARED if request.f == "read" else WORDED)


def classify_errors(record):
    """Return whether the failures with each error timed out, as a set of verdicts."""
    verdicts = defaultdict(set)
    for op in record.history:
        if op.type == "fail" and op.complete < op.deadline:
            verdicts[op.error].add(has_timed_out(op, record.timeouts))
    return verdicts


def simulate(policy, *faults, deadline="1s", **fields):
    workload = {"rate": 8, "deadline": deadline}
    scenario = {"policy": policy, "nodes": 3, "duration": "7s", "workload": workload}
    return capray.simulate(contended(scenario | {"faults": list(faults)} | fields), seed=0)


def test_only_the_declaration_decides_whether_a_request_timed_out():
    row = capray.measure(simulate(Refuser))
    assert (row["timeout_fraction_read"], row["timeout_fraction_write"]) == (1, 0)


def test_a_cluster_and_its_story_text_follow_the_declaration():
    cluster = capray.Cluster(Refuser, nodes=1)
    requests = [cluster.write(0, "x", 1), cluster.read(0, "x")]
    timeouts = cluster.record().timeouts
    assert [classify_response(op, timeouts) for op in requests] == ["refused", "no answer"]
    texts = [describe_failure(op, timeouts) for op in requests]
    assert texts == [f"rejected ({WORDED})", f"timed out ({DECLARED})"]


def test_the_declarations_survive_the_encoding_between_actors():
    scenario = contended({"policy": Refuser, "nodes": 2, "duration": "1s"})
    timeouts = simulate_in_windows(scenario, 0).timeouts
    assert timeouts
    assert timeouts == capray.simulate(scenario, 0).timeouts


def test_the_declarations_are_not_part_of_the_digest():
    record = simulate(Refuser)
    assert record.digest() == replace(record, timeouts=None).digest()


@pytest.mark.parametrize("errors", ["too late", ["too late"], (None,)])
def test_timeout_errors_must_be_a_tuple_of_strings(errors, monkeypatch):
    monkeypatch.setattr(Refuser, "timeout_errors", errors)
    assert find_policy_problem(Refuser).startswith(f"timeout_errors: {errors!r} is not accepted")


@pytest.mark.parametrize(
    ("policy", "faults", "deadline", "error", "is_timeout"),
    [
        ("postgres", [PARTITION], "1s", "could not connect", True),
        ("postgres", [STOPPED], "1s", "connection refused", False),
        ("patroni", [PARTITION], "1s", "could not connect", True),
        ("cloudnativepg", [PARTITION], "1s", "could not connect", True),
        ("redis", [PARTITION], "1s", "could not connect", True),
        ("rdbms", [PARTITION], "1s", "could not connect", True),
        ("mysql", [SLOW, STOPPED], "1s", "connection reset with the request in flight", True),
        ("cassandra", [PARTITION | {"for": "6s"}], "6s", "ReadTimeout", True),
        ("write-all", [PARTITION], "20s", "not prepared everywhere", True),
        ("zookeeper", [PARTITION], "1s", "not serving", False),
    ],
)
def test_a_built_in_policy_declares_its_timeouts(policy, faults, deadline, error, is_timeout):
    settings = {"cassandra": {"read_consistency": "ALL"}, "zookeeper": {"tick_time": "200ms"}}
    record = simulate(policy, *faults, deadline=deadline, settings=settings.get(policy, {}))
    assert classify_errors(record)[error] == {is_timeout}


def test_a_host_crash_leaves_only_the_waiting_reads_unanswered():
    record = simulate("abd", SLOW, PERIOD | {"kind": "crash-host", "nodes": [0]}, clients=[])
    failed = [op for op in record.history if op.type == "fail" and op.error == "host down"]
    verdicts = {(op.invoke < 1000 * MS, has_timed_out(op, record.timeouts)) for op in failed}
    assert verdicts == {(True, True), (False, False)}


@pytest.mark.parametrize(("fault", "is_timeout"), [(PARTITION, True), (STOPPED, False)])
@pytest.mark.parametrize(
    ("policy", "library", "settings", "error"),
    [
        ("postgres", "libpq", {"connect_timeout": "2s"}, NO_HOST),
        ("postgres", "transactions", {"connect_timeout": "2s"}, NO_HOST),
        ("redis", "redis", {}, "no master found: no Sentinel that answers has one that is up"),
    ],
)
def test_a_search_for_the_primary_timed_out_only_if_a_host_was_silent(
    policy, library, settings, error, fault, is_timeout
):
    if policy == "redis":  # No Sentinel may answer.
        fault = fault | ({"shape": "0|1|2"} if is_timeout else {"nodes": [0, 1, 2]})
    client = {"count": 1, "library": library, "settings": settings, "beside": 1}
    faults = [fault | {"at": "0s", "for": "12s"}]
    own = {"down_after": "1s"} if policy == "redis" else {}
    record = simulate(
        policy, *faults, deadline="3s", duration="12s", clients=[client], settings=own
    )
    assert classify_errors(record)[error] == {is_timeout}


def test_an_exported_history_keeps_the_connect_timeouts(tmp_path):
    record = simulate("postgres", PARTITION)
    capray.write_history(tmp_path / "history.jsonl", record.history)
    reread = replace(record, history=capray.read_history(tmp_path / "history.jsonl"), timeouts=None)
    assert classify_errors(reread)["could not connect"] == {True}


def test_an_exported_history_keeps_the_refused_connections_of_redis_apart():
    record = simulate("redis", STOPPED, clients=[{"count": 2, "library": "redis"}])
    declared = classify_errors(record)
    assert declared["connection refused: Redis is not running"] == {False}
    assert classify_errors(replace(record, timeouts=None)) == declared


@pytest.mark.parametrize(
    ("error", "waited_ms", "is_timeout"),
    [
        ("could not connect", 900, True),
        ("could not connect", 76, False),
        ("not serving", 900, False),
        ("connection reset with the request in flight", 5, True),
        ("ConnectionLoss", 5, True),
        ("(2013, 'Lost connection to MySQL server during query')", 5, True),
        ("connection was closed in the middle of operation", 5, True),
        ("connection is closed", 5, False),  # asyncpg says this before it sends anything.
        ("Connection closed by server.", 5, True),
        ("db1:27017: connection closed", 5, True),
        ("Connection to db1:9042 was closed", 5, True),
        (
            "3024 Query execution was interrupted, maximum statement execution time exceeded",
            5,
            True,
        ),
        ("Expiring 1 record(s) for k0-0:120000 ms has passed since batch creation", 5, True),
        ("MaxTimeMSExpired", 5, True),
        ("ExceededTimeLimit", 5, True),
        ("operation exceeded time limit", 5, True),
        ("a:1: Connection refused (configured timeouts: connectTimeoutMS: 20000.0ms)", 5, False),
        ("a:1: timed out (configured timeouts: connectTimeoutMS: 20000.0ms)", 5, True),
    ],
)
def test_the_text_decides_in_an_imported_history(error, waited_ms, is_timeout):
    failed = operation(0, "read", 0, waited_ms * MS, key="x", type="fail", error=error)
    assert has_timed_out(failed, None) is is_timeout
    assert not has_timed_out(failed, frozenset())
