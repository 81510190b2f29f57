"""Inputs that hide a way to lose writes: the reader must find the setting or name the risk."""

from pathlib import Path

import pytest
from support.config_samples import open_premises
from support.pasting import write_settings

import capray
from capray.errors import InputError

MEMBERS = 'rs.initiate({members: [{host: "a"}, {host: "b"}, {host: "c", arbiterOnly: true}]})'
BROKER = "environment: {KAFKA_BROKER_ID: 1, KAFKA_ZOOKEEPER_CONNECT: z}"


def read(folder: Path, files: dict[str, str]) -> capray.ClusterConfig:
    for name, text in files.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(text)
    return capray.read_config(*(folder / name for name in files))


def compose(*services: str, rest: str = "") -> dict[str, str]:
    lines = "".join(f"  s{number}: {{image: {body}}}\n" for number, body in enumerate(services))
    return {"compose.yaml": f"services:\n{lines}{rest}"}


def pod(path: str, volume: str, data: str = "{name: claim, mountPath: /d}") -> dict[str, str]:
    container = (
        f"{{name: db, image: mysql, volumeMounts: [{{name: v, mountPath: {path}}}, {data}]}}"
    )
    spec = f"{{containers: [{container}], volumes: [{{name: v, {volume}}}]}}"
    return {"pod.yaml": f"apiVersion: v1\nkind: Pod\nspec: {spec}\n"}


TWO_FILES = compose(*(f"mysql, volumes: ['./{name}/my.cnf:/etc/my.cnf']" for name in "ab"))
FIRST, SECOND = {"a/my.cnf": "server_id=1"}, {"b/my.cnf": "server_id=2"}
UNSAFE = [
    (TWO_FILES | FIRST, ["my.cnf"]),
    (TWO_FILES | FIRST | SECOND, []),
    (compose("mysql, configs: [c]", rest="configs: {c: {file: ./db.cnf}}"), ["db.cnf"]),
    (compose("postgres, command: -c config_file=/x/db.conf"), ["db.conf"]),
    (compose("redis, command: redis-server --requirepass 'a -f /word.conf'"), []),
    (compose("postgres, tmpfs: /var/lib/postgresql/data"), ["tmpfs"]),
    (compose("postgres, tmpfs: /tmp"), []),
    (pod("/var/lib/mysql", "emptyDir: {}"), ["emptyDir"]),
    (pod("/tmp", "emptyDir: {}"), []),
    (pod("/tmp", "emptyDir: {}", data=""), ["volumeMounts"]),
    (pod("/etc/mysql/conf.d", "secret: {secretName: s}"), ["v"]),
    (pod("/etc/mysql/conf.d", "projected: {sources: [{configMap: {name: own}}]}"), ["own"]),
    ({"patroni.yml": "scope: a\npostgresql: {custom_conf: /etc/own.conf}"}, ["own.conf"]),
    ({"a/my.cnf": "sync_binlog=0", "b/my.cnf": "sync_binlog=1"}, ["sync_binlog"]),
    (
        compose(
            "redis",
            "redis, command: --replicaof s0 1 --appendonly yes",
            "redis, scale: 2, command: redis-sentinel",
        ),
        ["appendonly"],
    ),
    ({"my.cnf": "default_storage_engine=MyISAM"}, ["default_storage_engine"]),
    ({"my.cnf": "innodb_flush_method=nosync"}, ["innodb_flush_method"]),
    ({"out.txt": "Variable_name\tValue\nsync_binlog\t1\nsync_relay_log\t10000\n"}, []),
    ({"a.js": MEMBERS, "b.js": "c.members[1].votes = 0; rs.reconfig(c)"}, ["rs.reconfig", "votes"]),
]
SETTINGS = [
    (compose("postgres, command: postgres -F"), "fsync", False),
    (compose("postgres, command: postgres -cfsync=off"), "fsync", False),
    ({"out.txt": "name|fsync\nunit|\nsetting|off\n\nname|port\nsetting|1\n"}, "fsync", False),
    (compose("'mysql:5.6'"), "sync_binlog", 0),
    ({"producer.properties": "linger.ms=5\nrequest.required.acks=1"}, "acks", 1),
    (compose(f"'wurstmeister/kafka:2.12-2.4.1', {BROKER}"), "broker_session_timeout", "6s"),
    (compose(f"'wurstmeister/kafka:2.12-2.5.0', {BROKER}"), "broker_session_timeout", "18s"),
    ({"a.js": MEMBERS, "a.env": "A=mongodb://a/?w=majority\nB=mongodb://a/\n"}, "w", None),
]


@pytest.mark.parametrize(("files", "unsafe"), UNSAFE)
def test_input_that_could_hide_data_loss_is_flagged_as_unsafe(tmp_path, files, unsafe):
    assert read(tmp_path, files).unsafe == unsafe


@pytest.mark.parametrize(("files", "setting", "value"), SETTINGS)
def test_a_setting_is_found_in_a_less_usual_form(tmp_path, files, setting, value):
    assert read(tmp_path, files).settings.get(setting) == value


def test_container_with_kafka_in_its_image_name_is_not_assumed_to_be_a_broker(tmp_path):
    assert read(tmp_path, compose(f"apache/kafka, {BROKER}", "acme/kafka-viewer")).nodes == 1
    with pytest.raises(InputError, match="no container"):
        read(tmp_path, compose("acme/kafka-viewer"))


def test_service_named_patroni_beside_a_postgres_image_requires_an_explicit_policy(tmp_path):
    with pytest.raises(InputError, match="the argument `policy`"):
        read(tmp_path, compose("postgres", rest="  watch-patroni: {build: .}"))


def test_settings_dump_is_rejected_without_known_keys_and_noted_if_partial(tmp_path):
    with pytest.raises(InputError, match="understood none"):
        read(tmp_path, {"out.txt": "apples|3\npears|4\n"})
    partial = read(tmp_path, {"out.txt": "synchronous_commit|on\n"})
    assert (
        "the settings that the output lacks have their defaults" in open_premises(partial).values()
    )


def test_the_advice_for_a_replica_set_is_a_script_that_reads_back(tmp_path):
    wanted = {"election_timeout": "5s", "catch_up_timeout": "2s"}
    [lines] = write_settings(read(tmp_path, {"a.js": MEMBERS}), wanted).values()
    assert all(line.endswith("rs.reconfig(cfg)") for line in lines)
    changed = read(tmp_path, {"a.js": MEMBERS, "b.js": "\n".join(lines)})
    assert wanted.items() <= changed.settings.items() and not changed.unsafe
