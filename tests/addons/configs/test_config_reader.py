"""Reading configuration files: spellings, topologies, limits and the round trip of the table."""

import json
import os
from pathlib import Path

import msgspec
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from support.config_samples import SAMPLES, services

import capray
from capray.addons.configs.cluster_from_files import read_cluster
from capray.addons.configs.file_formats.line_files import parse_lines
from capray.addons.configs.file_formats.loader import Loader
from capray.addons.configs.products import formats
from capray.addons.configs.set_options import translate_set_options
from capray.errors import InputError, InputWarning
from capray.policies import load
from capray.policies.common.render_config_files import config_keys, render_config_files
from capray.scenario.parse_settings import settings_of
from capray.scenario.scenario import from_dict

SECRET = "hunter2-Zq81xK"
quick = settings(
    max_examples=40,
    deadline=None,
    derandomize=True,
    database=None,
    suppress_health_check=[HealthCheck.too_slow],
)


def write(folder: Path, files: dict[str, str]) -> list[Path]:
    for name, text in files.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(text)
    return [folder / name for name in files]


WITH_ZOOKEEPER = {"eligible_leader_replicas": False, "broker_session_timeout": "18s"}
# Each case has the files, then the policy, the nodes, the settings and the keys not modelled.
CASES = {
    "patroni reads cluster-wide keys only under bootstrap.dcs": (
        {
            "node.yml": "scope: a\nttl: 99\nconsul: {host: h}\nbootstrap:\n"
            "  postgresql: {use_pg_rewind: true}\n  dcs:\n    ttl: 45\n"
            "    master_start_timeout: 0\n    postgresql: {parameters: {synchronous_commit: off}}"
        },
        ("patroni", 3, {"ttl": "45s", "primary_start_timeout": "0s", "synchronous_commit": "off"}),
        ["consul"],
    ),
    "the output of patronictl show-config": (
        {"current": "loop_wait: 7\nttl: 50\npostgresql:\n  use_slots: no\n"},
        ("patroni", 3, {"ttl": "50s", "loop_wait": "7s", "replication_slots": False}),
        [],
    ),
    "patroni with separate etcd members and a balancer from the same image": (
        {
            "compose.yml": services(
                pg="{image: my/patroni, deploy: {replicas: '${N:-2}'}}",
                dcs="{image: my/patroni, command: etcd --name a, scale: 3}",
                lb="{image: my/patroni, command: haproxy}",
            )
        },
        ("patroni", 5, {"etcd": [2, 3, 4], "standbys": [1]}),
        [],
    ),
    "several Patroni clusters in one file": (
        {
            "compose.yml": services(
                a="{image: patroni, scale: 2}",
                b="{image: pg-test, scale: 4, environment: [PATRONI_NAME=b]}",
            )
        },
        ("patroni", 4, {}),
        ["other-clusters"],
    ),
    "kafka properties, where a broker's request timeout is not the producer's": (
        {
            "a.properties": "broker.id=4\n! old\nmin.insync.replicas 3\nrequest.timeout.ms=1\n"
            "zookeeper.connect=z:2181",
            "producer.properties": "acks : -1\nlinger.ms=\\\n  20\n",
        },
        (
            "kafka",
            3,
            {"min_insync_replicas": 3, "acks": "all", "linger": "20ms"}
            | {"default_replication_factor": 1, **WITH_ZOOKEEPER},
        ),
        ["zookeeper.connect"],
    ),
    "kafka with a single controller, a console and a job that creates topics": (
        {
            "compose.yml": services(
                c="{image: x/kafka, environment: [KAFKA_CFG_PROCESS_ROLES=controller]}",
                b="{image: x/kafka, scale: 3, environment: {KAFKA_DEFAULT_REPLICATION_FACTOR: 3}}",
                ui="{image: x/kafka-ui}",
                job="{image: x/kafka, command: kafka-topics.sh --create}",
            )
        },
        ("kafka", 4, {"default_replication_factor": 3, "brokers": [0, 1, 2], "controllers": [3]}),
        [],
    ),
    "a job that creates a topic with its own factor": (
        {
            "compose.yml": services(
                b="{image: kafka, scale: 3}",
                t="{image: kafka, command: kafka-topics --create --replication-factor 2}",
                b_test="{image: kafka, command: /run.sh}",
            )
        },
        ("kafka", 3, {"default_replication_factor": 2}),
        [],
    ),
    "a Kafka resource of an operator": (
        {
            "k.yaml": "kind: Kafka\nspec:\n  kafka:\n    replicas: 5\n"
            "    config: {default.replication.factor: 4}\n  zookeeper: {replicas: 3}\n"
        },
        (
            "kafka",
            8,
            {
                "default_replication_factor": 4,
                "brokers": [0, 1, 2, 3, 4],
                "controllers": [5, 6, 7],
                **WITH_ZOOKEEPER,
            },
        ),
        ["zookeeper.connect"],
    ),
    "cassandra's old names, minutes, an unknown snitch and a keyspace": (
        {
            "cassandra.yaml": "max_hint_window: 45m\nread_request_timeout_in_ms: 700\n"
            "endpoint_snitch: Ec2Snitch\nhints_flush_period:\n",
            "k.cql": "create keyspace k with replication={'class':'X','east':2,'west':1};",
        },
        (
            "cassandra",
            6,
            {"max_hint_window": "2700s", "read_request_timeout": "700ms", "num_tokens": 1}
            | {"replication_factor": [2, 1], "datacenters": 2, "strategy": "network_topology"},
        ),
        ["endpoint_snitch"],
    ),
    "redis units, and appendfsync before appendonly": (
        {"r.conf": "appendfsync always\nAPPENDONLY yes\nrepl-backlog-size 3kb # x\nsave ''\n"},
        ("redis", 3, {"appendonly": "always", "repl_backlog_size": 3072}),
        [],
    ),
    "redis without save points": (
        {"r.conf": 'appendonly no\nsave ""\n'},
        ("redis", 3, {"appendonly": "no", "save": False}),
        [],
    ),
    "more Sentinels than servers, configured by a script": (
        {
            "compose.yml": services(
                r="{image: redis, scale: 2, command: sh -c 'redis-server --min-slaves-to-write 1'}",
                s="{image: redis, scale: 3, command: echo 'sentinel monitor m r 6379 3' > s.conf}",
            )
        },
        ("redis", 3, {"min_replicas_to_write": 1, "quorum": 3, "sentinel_only": [2]}),
        [],
    ),
    "redis replicas without a Sentinel never fail over": (
        {"compose.yml": services(a="{image: redis}", replica="{image: redis}", app="{build: .}")},
        ("redis", 2, {"down_after": "24h"}),
        [],
    ),
    "a second Redis server that is not part of the replication": (
        {
            "compose.yml": services(
                a="{image: redis, scale: 2}", b="{image: redis, command: --slaveof a 1}"
            )
        },
        ("redis", 2, {"down_after": "24h"}),
        [],
    ),
    "Helm values of Redis": (
        {
            "values.yaml": "image: {repository: x/redis}\nreplica: {replicaCount: 5}\n"
            "sentinel: {enabled: true, downAfterMilliseconds: 7000}\nmetrics: {replicas: 9}\n"
            "commonConfiguration: |\n  appendonly yes\n  repl-timeout 9\n"
        },
        (
            "redis",
            5,
            {
                "down_after": "7s",
                "appendonly": "everysec",
                "repl_timeout": "9s",
                "stop_hook": "pause-and-failover",
                "stop_hook_timeout": "20s",
            },
        ),
        [],
    ),
    "Helm values that name the product only in nameOverride": (
        {"values.yaml": "nameOverride: etcd\nreplicaCount: 7\npersistence: {size: 8}"},
        ("etcd", 7, {"version": "3.6", "stream_timeout": "165s"}),
        [],
    ),
    "an etcd StatefulSet after another document": (
        {
            "e.yaml": "kind: Service\n---\nkind: StatefulSet\nspec:\n  replicas: 5\n  template:\n"
            "    spec:\n      containers:\n      - image: x/etcd:v3.6.1\n"
            "        args: [--election-timeout, 3000]\n"
            "        env: [{name: ETCD_HEARTBEAT_INTERVAL, value: '300'}]\n"
        },
        (
            "etcd",
            5,
            {
                "election_timeout": "3s",
                "heartbeat_interval": "300ms",
                "version": "3.6",
                "stream_timeout": "165s",
            },
        ),
        ["volumeMounts"],
    ),
    "bare Pods": (
        {"pods.yaml": "---\nkind: Pod\nspec: {containers: [{image: x/zookeeper}]}\n" * 2},
        ("zookeeper", 2, {}),
        ["volumeMounts"],
    ),
    "a systemd unit of etcd": (
        {
            "u.service": '[Service]\nEnvironment="ETCD_SNAPSHOT_COUNT=77"\n'
            "ExecStart=/bin/etcd \\\n --pre-vote \\\n --initial-cluster a=h:1,b=i:1"
        },
        ("etcd", 2, {"snapshot_count": 77, "pre_vote": True}),
        [],
    ),
    "zookeeper's official image, with an observer": (
        {
            "compose.yml": services(
                z="{image: 'zookeeper:3.9', environment: {ZOO_SYNC_LIMIT: 7, ZOO_SERVERS: "
                "'server.1=a:1:2;3 server.2=b:1:2;3 server.3=c:1:2:observer'}}"
            )
        },
        (
            "zookeeper",
            3,
            {"voters": 2, "sync_limit": 7, "init_limit": 5},
        ),
        [],
    ),
    "cassandra's operator, with racks and virtual nodes": (
        {
            "dc.yaml": "apiVersion: cassandra.datastax.com/v1beta1\nkind: CassandraDatacenter\n"
            "metadata: {name: dc1}\nspec:\n  size: 6\n  racks: [{name: a}, {name: b}, {name: c}]\n"
            "  config: {cassandra-yaml: {num_tokens: 16}}\n"
        },
        (
            "cassandra",
            6,
            {
                "num_tokens": 16,
                "racks": 3,
                "strategy": "network_topology",
                "endpoint_snitch": "gossiping_property_file",
            },
        ),
        [],
    ),
    "one host's container with an unknown list of peers": (
        {"compose.yml": services(z="{image: x/zookeeper, environment: [ZOO_SERVERS=$ALL]}")},
        ("zookeeper", 3, {}),
        [],
    ),
    "images of one's own, which only the mounted files identify": (
        {
            "compose.yml": services(
                db="{build: ., scale: 2, volumes: ['./r1.conf:/etc/repmgr.conf']}"
            )
        },
        ("postgres", 2, {"standbys": [1]}),
        ["r1.conf", "repmgr"],
    ),
    "a MongoDB setup script and a connection string": (
        {
            "rs.js": 'rs.initiate({"members": [{host: "a", priority: 0.25}, {host: "b", tags: '
            "{x: 'y'}, priority: 9, votes: NumberInt(0)},], settings: {heartbeatTimeoutSecs: 4}})\n"
            "rs.addArb('c')",
            ".env": "export URL='mongodb://u:p?w=0@a/db?w=2&journal=true'",
        },
        (
            "mongodb",
            3,
            {
                "priorities": [1, 2, 0],
                "arbiters": [2],
                "heartbeat_timeout": "4s",
                "w": 2,
                "j": True,
            },
        ),
        ["votes"],
    ),
    "postgresql.auto.conf wins although it is named first": (
        {
            "postgresql.auto.conf": "wal_sender_timeout = '2min'",
            "postgresql.conf": "wal_sender_timeout 5\nwal_receiver_timeout = 0\n"
            "synchronous_standby_names = '2 (a, \"b c\")'  # two",
        },
        (
            "postgres",
            3,
            {"wal_sender_timeout": "120s", "synchronous_standby_names": "FIRST 2 (1, 2)"}
            | {"standbys": [1, 2]},
        ),
        ["wal_receiver_timeout"],
    ),
}


@pytest.mark.parametrize(("files", "expected", "not_modelled"), CASES.values(), ids=list(CASES))
def test_files_give_the_policy_nodes_and_settings(tmp_path, files, expected, not_modelled):
    config = capray.read_config(*write(tmp_path, files))
    assert (config.policy, config.nodes, config.settings) == expected
    assert config.not_modelled == not_modelled
    from_dict(config.scenario())


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "cp1252"])
def test_a_file_saved_on_windows_reads_the_same(tmp_path, encoding):
    (tmp_path / "zoo.cfg").write_bytes("tickTime=750\r\n# café\r\nsyncLimit=3\r\n".encode(encoding))
    assert capray.read_config(tmp_path / "zoo.cfg").settings == {
        "tick_time": "750ms",
        "sync_limit": 3,
    }


def test_includes_apply_in_place_and_only_below_the_directory(tmp_path):
    files = {
        "etc/redis.conf": "repl-timeout 1\ninclude *.inc\nmin-replicas-max-lag 4\ninclude ../x\n"
        "include link",
        "etc/a.inc": "repl-timeout 2\nmin-replicas-max-lag 3",
        "x": "repl-timeout 5",
    }
    path = write(tmp_path, files)[0]
    (tmp_path / "etc/link").symlink_to(tmp_path / "x")
    config = capray.read_config(path)
    assert config.settings == {"repl_timeout": "2s", "min_replicas_max_lag": "4s"}
    assert config.used["repl_timeout"] == "a.inc: repl-timeout"
    assert "An include in redis.conf was skipped" in " ".join(config.notes)


@pytest.mark.parametrize("placeholder", ["${TICK}", "$TICK", "{{ tick }}", "<%= @tick %>", SECRET])
def test_unresolved_placeholder_is_rejected_unless_the_key_is_overridden(
    tmp_path, monkeypatch, placeholder
):
    monkeypatch.setenv("TICK", "900")
    paths = write(tmp_path, {"zoo.cfg": f"tickTime={placeholder}\nsyncLimit=${{LIMIT:-8}}"})
    with pytest.raises(InputError, match="the value of tickTime is an unresolved") as error:
        capray.read_config(*paths)
    assert SECRET not in str(error.value)
    config = capray.read_config(*paths, settings={"tickTime": 800})
    assert config.settings == {"sync_limit": 8, "tick_time": "800ms"}


LAUGHS = "a0: &a0 [x, x]\n" + "".join(f"a{n + 1}: &a{n + 1} [*a{n}, *a{n}]\n" for n in range(30))


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("name", "text", "problem"),
    [
        ("redis.conf", "#" * 1_000_001, "larger than 1 MB"),
        ("redis.conf", "include redis.conf", "includes itself"),
        ("a.yml", "[" * 100_000, "nested more than 40 levels"),
        ("a.yml", "a: &a [*a]", "nested more than 40 levels"),
        ("a.yml", LAUGHS, "once aliases are expanded"),
        ("a.yml", f"a: 1\npassword: {SECRET}: x", "line 2 is not valid YAML$"),
        ("a.js", "rs.initiate({members: [" + "{host: 1}," * 6000, "more than 5,000 values"),
        ("zoo.cfg", "\n", "it is empty"),
        ("notes.txt", "nothing here", "no known product"),
    ],
    ids=["size", "includes", "nesting", "cycle", "aliases", "syntax", "script", "empty", "product"],
)
def test_a_file_beyond_the_limits_is_refused_in_one_line(tmp_path, name, text, problem):
    with pytest.raises(InputError, match=problem) as error:
        capray.read_config(*write(tmp_path, {name: text}))
    assert "\n" not in str(error.value) and error.value.__cause__ is None


def test_yaml_tags_construct_nothing(tmp_path):
    text = f"loop_wait: 3\nx: !!python/object/apply:os.mkdir ['{tmp_path}/made']"
    assert capray.read_config(*write(tmp_path, {"p.yml": text})).settings == {"loop_wait": "3s"}
    assert not (tmp_path / "made").exists()


def sample_value(policy: str, key) -> str:
    """Return a valid value for a key of the table, other than the default if possible."""
    if key.fixed or key.unit:
        return key.fixed or "7s"
    policy_class = load(policy)
    default = getattr(policy_class.Settings(), key.setting)
    fixed = {one.fixed for one in config_keys(policy) if one.setting == key.setting}
    words = "QUORUM always batch automatic majority local secondary AFTER_COMMIT READ-COMMITTED"
    for value in ["ANY 1 (1, 2)", "7", "1", "true", "false", *words.split(), str(default)]:
        try:
            parsed = getattr(settings_of(policy_class, {key.setting: value}), key.setting)
        except InputError:
            continue
        if value not in fixed and (parsed != default or value == str(default)):
            return value
    raise AssertionError(f"no sample value for {key.setting}")


@pytest.mark.repeats
@pytest.mark.parametrize("policy", formats())
def test_every_line_that_capray_writes_is_read_back(tmp_path, policy):
    for key in config_keys(policy):
        written = {key.setting: sample_value(policy, key)}
        [lines] = render_config_files(policy, written).values()
        paths = write(tmp_path, {"file": "\n".join(lines)})
        # synchronous_mode_strict needs synchronous_mode, and a factor of 7 needs 7 nodes.
        needs = {"synchronous_mode": True} if key.setting == "synchronous_mode_strict" else {}
        read = capray.read_config(*paths, policy=policy, nodes=7, settings=needs).settings
        assert key.setting in read, lines
        same = {key.setting: read[key.setting]}
        assert settings_of(load(policy), same) == settings_of(load(policy), written), lines


@pytest.mark.parametrize(
    ("policy", "pairs", "expected"),
    [
        ("kafka", "min.insync.replicas=2 acks=-1", "min_insync_replicas=2 acks=all"),
        ("kafka", "linger.ms=15 linger=15", "linger=15ms linger=15"),
        ("etcd", "election-timeout=1500", "election_timeout=1500ms"),
        ("etcd", "election_timeout=1500000", "election_timeout=1500000"),
        ("patroni", "ttl=40000000 synchronous_mode=on", "ttl=40000000 synchronous_mode=true"),
        (
            "redis",
            "appendonly=yes repl-backlog-size=2mb",
            "appendonly=everysec repl_backlog_size=2097152",
        ),
        ("redis", "appendfsync=always appendonly=yes", "appendonly=everysec appendonly=always"),
        ("redis", "appendonly=always", "appendonly=always"),
        (
            "cassandra",
            "max_hint_window=2m endpoint_snitch=SimpleSnitch",
            "max_hint_window=120s endpoint_snitch=simple",
        ),
        ("postgres", "synchronous_standby_names=2,1", "synchronous_standby_names=2,1"),
        ("mongodb", "w=default catchUpTimeoutMillis=-1", "w=default catch_up_timeout=none"),
        ("own:Store", "tickTime=5", "tickTime=5"),
    ],
)
def test_set_option_accepts_the_databases_native_setting_names(policy, pairs, expected):
    assert translate_set_options(policy, pairs.split()) == expected.split()


def test_set_option_warns_that_a_bare_number_is_read_in_the_databases_unit():
    with pytest.warns(InputWarning, match="ttl=25 is read as 25s"):
        assert translate_set_options("patroni", ["ttl=25"]) == ["ttl=25s"]
    with pytest.raises(InputError, match="setting tickTime: 'soon' is not accepted"):
        translate_set_options("zookeeper", ["tickTime=soon"])


@quick
@given(
    st.lists(st.sampled_from("az._-"), max_size=9).map(lambda rest: "k" + "".join(rest)),
    st.lists(st.sampled_from("az09,/"), min_size=1, max_size=9).map("".join),
    st.sampled_from(["=", " = ", ": ", " ", "\t", "=\\\n  "]),
    st.sampled_from(["", "'", '"']),
    st.sampled_from(["", " ", "  # it's a remark"]),
)
def test_every_spelling_of_a_line_gives_the_same_entry(key, value, separator, quote, ending):
    text = f"# {key}=no\n  {key}{separator}{quote}{value}{quote}{ending}\n"
    assert [entry[:2] for entry in parse_lines(text, Loader(Path("file")))] == [(key, value)]


FILE_SETS = [*(files for files, _, _ in CASES.values()), *SAMPLES.values()]
TEXTS = [(name, text) for files in FILE_SETS for name, text in files.items()]
PIECES = [*"\n\"'[]{}:=#\\-&*, ", "${", "{{", "<<: ", "\n  ", "9" * 30, "²", f" {SECRET} "]


@pytest.mark.extended
@settings(quick, max_examples=3000 if os.environ.get("CAPRAY_FULL") else 100)
@given(
    st.sampled_from(TEXTS),
    st.lists(
        st.tuples(st.integers(0, 400), st.integers(0, 8), st.sampled_from(PIECES)), max_size=4
    ),
)
def test_a_damaged_file_is_read_or_refused_without_showing_its_text(tmp_path_factory, file, edits):
    name, text = file
    for start, length, piece in edits:
        start %= len(text) + 1
        text = text[:start] + piece + text[start + length :]
    try:
        paths = write(tmp_path_factory.getbasetemp(), {name: text})
        shown = json.dumps(msgspec.to_builtins(read_cluster(paths, None, None)))
    except InputError as error:
        shown = str(error)
    assert SECRET not in shown and "\n" not in shown


@pytest.mark.parametrize(
    ("key", "is_parsed"), [("extra", True), ("password", False), ("app_secret", False)]
)
def test_the_text_below_a_secret_key_is_not_parsed_for_settings(tmp_path, key, is_parsed):
    text = "apiVersion: v1\nkind: ConfigMap\ndata:\n  zoo.cfg: tickTime=1000\n"
    text += f"  {key}: |\n    tickTime=1000\n    syncLimit=9\n"
    config = capray.read_config(*write(tmp_path, {"map.yml": text}))
    assert ("sync_limit" in config.used) is is_parsed
