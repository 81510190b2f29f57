"""A setting at a place that no parser reads is applied or reported, and never overlooked."""

import base64
import json
import re
from pathlib import Path

import msgspec
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from support.config_samples import bitnami, resource, services

import capray
from capray.addons.configs.effective_keys.mentions import find_mentions
from capray.addons.configs.file_formats.comments import without_comments
from capray.errors import InputError

SECRET = "hunter2-Zq81xK"
# For each image: a key, a value that is not the default, and the setting that they give.
KNOWN = [
    ("postgres", "synchronous_commit", "off", {"synchronous_commit": "off"}),
    ("postgres", "fsync", "off", {"fsync": False}),
    ("mysql", "sync_binlog", "0", {"sync_binlog": 0}),
    ("redis", "min-replicas-to-write", "2", {"min_replicas_to_write": 2}),
    ("apache/kafka", "acks", "1", {"acks": 1}),
    (
        "apache/kafka",
        "unclean.leader.election.enable",
        "true",
        {"unclean_leader_election_enable": True},
    ),
    ("zookeeper", "syncLimit", "9", {"sync_limit": 9}),
    ("etcd", "election-timeout", "7000", {"election_timeout": "7s"}),
    ("cassandra", "commitlog_sync", "batch", {"commitlog_sync": "batch"}),
    ("mongo", "electionTimeoutMillis", "7000", {"election_timeout": "7s"}),
    ("patroni", "synchronous_mode", "true", {"synchronous_mode": True}),
]
TEXTS = [
    "{{ echo '{key}={value}'; echo done; }} > /etc/own",
    "printf 'a\\n{key} {value}\\n' | tee /etc/own",
    "sed -i 's/^{key}.*/{key} = {value}/' /etc/own",
    "tool --set {key}={value}",
    "MY_OWN_{variable}={value}",
    '{{"{key}": "{value}"}}',
    "db://host/shop?a=b&{key}={value}",
]


def places(text: str) -> list[str]:
    """Return YAML documents that hold a text, each at another place."""
    quoted, encoded = json.dumps(text), base64.b64encode(text.encode()).decode()
    job = f"{{template: {{spec: {{containers: [{{name: a, image: busybox, args: [{quoted}]}}]}}}}}}"
    return [
        f"apiVersion: v1\nkind: Secret\nstringData: {{a: {quoted}}}\n",
        f"apiVersion: v1\nkind: Secret\ndata:\n  a: {encoded}\n",
        f"apiVersion: v1\nkind: ConfigMap\ndata: {{password: {quoted}}}\n",
        f"apiVersion: v1\nkind: Service\nmetadata: {{annotations: {{a: {quoted}}}}}\n",
        resource("batch/v1", "Job", job, "setup"),
    ]


def workload(image: str) -> str:
    container = f"{{name: db, image: {image}, volumeMounts: [{{name: d, mountPath: /data}}]}}"
    return resource(
        "apps/v1", "StatefulSet", f"{{template: {{spec: {{containers: [{container}]}}}}}}"
    )


def read(folder: Path, files: dict[str, str], **options) -> capray.ClusterConfig:
    for name, text in files.items():
        (folder / name).write_text(text)
    return capray.read_config(*(folder / name for name in files), **options)


@pytest.mark.extended
@settings(
    max_examples=200,
    deadline=None,
    derandomize=True,
    database=None,
    suppress_health_check=[HealthCheck.too_slow],
)
@given(st.sampled_from(KNOWN), st.sampled_from(TEXTS), st.integers(0, 4))
def test_moved_setting_is_applied_or_unconfirmed(tmp_path_factory, known, form, place):
    image, key, value, expected = known
    variable = re.sub(r"[.-]|(?<=[a-z])(?=[A-Z])", "_", key).upper()
    text = form.format(key=key, value=value, variable=variable)
    files = {"all.yaml": f"{workload(image)}---\n{places(text)[place]}"}
    config = read(tmp_path_factory.getbasetemp(), files)
    assert expected.items() <= config.settings.items() or config.unsafe == [key]


def test_unread_mention_is_reported_by_line_and_without_its_value(tmp_path):
    worker = f"{{image: shop/worker, environment: {{OWN_LINGER_MS: {SECRET}, CONNECT_PRODUCER_ACKS: 1}}}}"
    files = {"c.yaml": services(kafka="{image: apache/kafka}", worker=worker)}
    config = read(tmp_path, files)
    assert config.reasons["acks"] == "capray could not apply acks in line 3 of c.yaml"
    assert config.unsafe == ["acks", "linger.ms"]
    assert SECRET not in json.dumps(msgspec.to_builtins(config)) + repr(config)
    assert "found no producer" not in " ".join(config.notes)
    assert read(tmp_path, files, settings={"acks": 1, "linger": "1ms"}).unsafe == []


RS_CONF = """{"members": [{"host": "a", "votes": 1}],
"settings": {"getLastErrorDefaults": {"w": 1, "wtimeout": 0}}}"""
INACTIVE = {
    "a comment": {"redis.conf": "repl-timeout 9\n# appendonly yes\n"},
    "another option group": {"my.cnf": "[mysqld]\nlog_bin\n[mysqld2]\nsync_binlog=0\n"},
    "a statement in a comment": {
        "my.cnf": "log_bin",
        "a.sql": "SET GLOBAL sync_binlog=1;\n-- SET GLOBAL sync_binlog=0;",
    },
    "a longer key": {"my.cnf": "[mysqld]\nlog_bin\nmysqlx_max_connections=5\n"},
    "a longer key with dots": {"server.properties": "sasl.login.retry.backoff.ms=9\nlog.dirs=/a"},
    "an ordinary word": {
        "c.yaml": services(p="{image: patroni}", a="{image: a, environment: [CACHE_TTL=5]}")
    },
    "another product": {
        "c.yaml": services(
            m="{image: mysql, scale: 2, command: --server-id=1}",
            p="{image: postgres, command: -c max_connections=9}",
        )
    },
    "a disabled block": bitnami("redis", "sentinel: {enabled: false, downAfterMilliseconds: 5}"),
    "an overridden value": bitnami("zookeeper", "syncLimit: 7") | {"values-b.yaml": "syncLimit: 8"},
    "an overridden anchor": {
        "c.yaml": "x-a: &a {ZOO_SYNC_LIMIT: 3}\n"
        + services(z="{image: zookeeper, environment: {<<: *a, ZOO_SYNC_LIMIT: 4}}")
    },
    "a variable of .env": {
        "c.yaml": services(
            e="{image: etcd, environment: [ETCD_ELECTION_TIMEOUT=$ELECTION_TIMEOUT]}"
        ),
        ".env": "ELECTION_TIMEOUT=3000",
    },
    "a stronger keyspace": {
        "a.cql": "".join(
            f"CREATE KEYSPACE k{n} WITH replication = {{'class': 'NetworkTopologyStrategy', "
            f"'replication_factor': {n}}};\n"
            for n in (1, 3)
        )
    },
    "the defaults in rs.conf()": {"out.txt": RS_CONF},
}


@pytest.mark.parametrize("files", INACTIVE.values(), ids=list(INACTIVE))
def test_inactive_mention_leaves_the_answer_confirmed(tmp_path, files):
    assert read(tmp_path, files).unsafe == []


def test_comment_is_not_read_as_a_setting(tmp_path):
    keyspace = "{} KEYSPACE a WITH replication = {{'class': 'X', 'replication_factor': {}}};"
    text = f"{keyspace.format('CREATE', 1)}\n/*\n{keyspace.format('ALTER', 3)}\n*/"
    assert read(tmp_path, {"a.cql": text}).settings["replication_factor"] == 1
    with pytest.raises(InputError, match="no known product"):
        read(tmp_path, {"a.js": "/* rs.initiate({members: [{host: 'a'}]}) */"})


@settings(max_examples=100, deadline=None, derandomize=True, database=None)
@given(st.lists(st.sampled_from(["/*", "*/", "#", "--", "//", "'", '"', " ", "\n", "a"])))
def test_removing_comments_keeps_the_line_numbers(pieces):
    text = "".join(pieces)
    assert without_comments(text).count("\n") == text.count("\n")


@pytest.mark.parametrize(
    ("policy", "text", "expected"),
    [
        ("cassandra", "- CASSANDRA_ENDPOINT_SNITCH=SimpleSnitch\n- TZ=${TZ}", [("simplesnitch",)]),
        ("cassandra", "- 'MY_CLASS=SimpleSnitch'\n- TZ=${TZ}", []),
        ("cassandra", "- endpoint_snitch: SimpleSnitch\n- TZ=${TZ}", [("simplesnitch",)]),
        ("kafka", "OPTIONS=acks=1", [("True",)]),
        ("kafka", "enable.idempotence acks=1", [("acks",), ("True",)]),
        ("kafka", "- name: KAFKA_ACKS\n  value: 1", [("True",)]),
    ],
)
def test_a_value_that_ends_in_the_name_of_a_key_is_no_mention(policy, text, expected):
    assert [it.values for it in find_mentions(policy, text)] == expected
