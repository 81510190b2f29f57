"""A key applies only in a spelling that its database accepts."""

import pytest
from support.config_samples import bitnami, compose, container, read, resource, strimzi

from capray.addons.configs.advice.checked_lines import checked_lines
from capray.addons.configs.table_of_faults.requirements import why_requirements_cannot_pass

PATRONI = {"patroni.yml": "scope: a\nbootstrap: {dcs: {ttl: 30, KEY: true}}"}
BROKER = {"server.properties": "broker.id=1\ndefault.replication.factor=3\nKEY=2\n"}
SYNCHRONOUS = ("synchronous_mode", "synchronous_mode", "synchronous-mode Synchronous_Mode")
IN_SYNC = ("min_insync_replicas", "min.insync.replicas", "min.in.sync.replicas min_insync_replicas")
ZALANDO = "{numberOfInstances: 3, patroni: {KEY: true}}"
# Each case has files with the placeholder KEY, a setting, and its right and wrong spellings.
CASES = {
    "Patroni's file": (PATRONI, *SYNCHRONOUS),
    "Patroni's output": ({"shown.yml": "loop_wait: 5\nretry_timeout: 5\nKEY: true"}, *SYNCHRONOUS),
    "Zalando": ({"z.yaml": resource("acid.zalan.do/v1", "postgresql", ZALANDO)}, *SYNCHRONOUS),
    "YAML in a variable": (
        compose(container("zalando/spilo", SPILO_CONFIGURATION="bootstrap: {dcs: {KEY: true}}")),
        *SYNCHRONOUS,
    ),
    "PostgreSQL under Patroni": (
        {"patroni.yml": "scope: a\npostgresql: {parameters: {KEY: 5s}}"},
        *("wal_sender_timeout", "wal_sender_timeout WAL_sender_timeout", "wal-sender-timeout"),
    ),
    "PostgreSQL's flag": (
        compose("image: postgres, command: postgres --KEY=5s"),
        *("wal_sender_timeout", "wal_sender_timeout wal-sender-timeout", "walsender_timeout"),
    ),
    "Kafka's file": (BROKER, *IN_SYNC),
    "Kafka's chart": (bitnami("kafka", "overrideConfiguration: {KEY: 2}"), *IN_SYNC),
    "Strimzi": ({"k.yaml": strimzi("Kafka", "{kafka: {replicas: 3, config: {KEY: 2}}}")}, *IN_SYNC),
    "ZooKeeper": ({"zoo.cfg": "tickTime=500\nKEY=2"}, "sync_limit", "syncLimit", "synclimit"),
    "etcd's file": (
        {"etcd.yml": "heartbeat-interval: 50\nKEY: 500"},
        *("election_timeout", "election-timeout", "election_timeout electionTimeout"),
    ),
    "etcd's variable": (
        compose(container("bitnami/etcd", KEY=500)),
        *("election_timeout", "ETCD_ELECTION_TIMEOUT", "ETCD_ELECTIONTIMEOUT"),
    ),
    "Redis": (
        {"redis.conf": "appendonly yes\nKEY 1"},
        *(
            "min_replicas_to_write",
            "MIN-replicas-to-write min-slaves-to-write",
            "min_slaves_to_write",
        ),
    ),
    "MySQL": (
        {"my.cnf": "[mysqld]\nserver_id=1\nKEY=8"},
        "replica_net_timeout",
        "replica-net-timeout loose-slave_net_timeout",
        "loose_replica_nettimeout",
    ),
    "MongoDB": (
        {"app.env": "URL=mongodb://a,b,c/?replicaSet=r&KEY=false"},
        *("retry_writes", "retryWrites retrywrites", "retry_writes"),
    ),
    "Cassandra": (
        {"cassandra.yaml": "num_tokens: 4\nKEY: 9"},
        *("phi_convict_threshold", "phi_convict_threshold", "phi-convict-threshold"),
    ),
}


def with_key(files, key):
    return {name: text.replace("KEY", key) for name, text in files.items()}


@pytest.mark.parametrize(("files", "setting", "right", "wrong"), CASES.values(), ids=list(CASES))
def test_only_the_right_spelling_applies(tmp_path, files, setting, right, wrong):
    for key in right.split():
        config = read(tmp_path, with_key(files, key))
        value = config.settings[setting]
        assert "misspelled" not in why_requirements_cannot_pass(config), key
    for key in wrong.split():
        config = read(tmp_path, with_key(files, key))
        assert config.settings.get(setting) != value, key
        assert f"is misspelled in {next(iter(files))}" in why_requirements_cannot_pass(config), key


def test_a_misspelled_key_does_not_override_the_right_one(tmp_path):
    config = read(tmp_path, with_key(BROKER, "min.insync.replicas=1\nmin.in.sync.replicas"))
    assert config.settings["min_insync_replicas"] == 1
    assert config.unsafe == ["min.insync.replicas"]


def test_a_misspelled_key_does_not_hide_the_weakest_topic(tmp_path):
    text = strimzi("Kafka", "{kafka: {replicas: 3}}")
    for name, key in {"a": "min.insync.replicas", "b": "min.in.sync.replicas"}.items():
        text += strimzi("KafkaTopic", f"{{replicas: 3, config: {{{key}: 2}}}}", name)
    config = read(tmp_path, {"k.yaml": text})
    assert config.settings.get("min_insync_replicas", 1) == 1
    assert config.unsafe == ["min.insync.replicas"]


def test_a_key_from_which_settings_are_derived_is_checked_too(tmp_path):
    assert read(tmp_path, with_key(BROKER, "broker_rack")).unsafe == ["broker.rack"]
    text = "[mysqld]\nrpl_semi_sync_source_enabled=1\nloose_rpl_semisync_replica_enabled=1"
    reason = why_requirements_cannot_pass(read(tmp_path, {"my.cnf": text}))
    assert "rpl_semi_sync_replica_enabled is misspelled in my.cnf" in reason


def test_a_setting_that_the_user_gives_replaces_the_misspelled_key(tmp_path):
    files = with_key(PATRONI, "synchronous-mode")
    assert read(tmp_path, files).unsafe == ["synchronous_mode"]
    assert read(tmp_path, files, settings={"synchronous_mode": True}).unsafe == []


@pytest.mark.parametrize(
    "files",
    [{"application.yml": "kafka: {producer: {lingerMs: 7}}"}, {"kafka-vars.yml": "linger_ms: 7"}],
    ids=["an application", "Ansible"],
)
def test_files_that_no_server_reads_can_have_their_own_spelling(tmp_path, files):
    config = read(tmp_path, files)
    assert (config.settings["linger"], config.unsafe) == ("7ms", [])


def test_advice_does_not_repeat_a_misspelling(tmp_path):
    config = read(tmp_path, with_key(BROKER, "min.in.sync.replicas"))
    advice = checked_lines(config, {"min_insync_replicas": "2"})
    assert advice.lines["server.properties"] == ["min.insync.replicas=2"]


def test_an_image_of_the_user_can_name_its_variables_freely(tmp_path):
    config = read(tmp_path, compose(container("shop/redis", REDIS_APPEND_ONLY="yes")))
    assert (config.settings["appendonly"], config.unsafe) == ("everysec", [])


@pytest.mark.parametrize(
    ("case", "key"),
    [
        ("Patroni's file", "SYNCHRONOUS_MODE"),
        ("Zalando", "SYNCHRONOUS_MODE"),
        ("YAML in a variable", "SYNCHRONOUS_MODE"),
        ("Strimzi", "MIN_INSYNC_REPLICAS"),
        ("Kafka's file", "KAFKA_MIN_INSYNC_REPLICAS"),
        ("ZooKeeper", "SYNCLIMIT"),
    ],
)
def test_a_servers_own_configuration_holds_no_variables(tmp_path, case, key):
    files, setting, right, _ = CASES[case]
    config = read(tmp_path, with_key(files, key))
    assert setting not in config.settings
    assert f"{right} is misspelled" in why_requirements_cannot_pass(config)
