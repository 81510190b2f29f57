"""Files never get a confirmed answer from a model whose rules their servers lack."""

import pytest
from support.config_samples import compose, container, open_premises, read

from capray.errors import InputError


@pytest.mark.parametrize(
    ("image", "factor", "acks", "is_unconfirmed"),
    [
        ("confluentinc/cp-kafka:7.5.0", 1, "all", True),
        ("confluentinc/cp-kafka:7.5.0", 1, "1", False),
        ("confluentinc/cp-kafka:7.5.0", 3, "all", False),
        ("confluentinc/cp-kafka:7.5.0", 3, "1", True),
        ("confluentinc/cp-kafka:7.7.0", 1, "all", False),
        ("confluentinc/cp-kafka:7.7.0", 3, "1", False),
        ("wurstmeister/kafka", 1, "all", True),
        ("apache/kafka:3.7.0", 1, "all", False),
        ("apache/kafka", 1, "all", True),
    ],
)
def test_an_old_kafka_is_unconfirmed_only_if_its_minimum_isr_acts_differently(
    tmp_path, image, factor, acks, is_unconfirmed
):
    broker = container(image, KAFKA_DEFAULT_REPLICATION_FACTOR=factor, KAFKA_MIN_INSYNC_REPLICAS=2)
    config = read(tmp_path, compose(*[broker] * 3) | {"producer.properties": f"acks={acks}"})
    assert ("Kafka" in open_premises(config).get("release", "")) == is_unconfirmed


@pytest.mark.parametrize(
    ("tag", "is_old"), [("5", True), ("6.2.1", True), ("6.2.2", False), ("6", False), ("7", False)]
)
def test_an_old_sentinel_leaves_the_release_open(tmp_path, tag, is_old):
    primary = f"image: 'redis:{tag}'"
    replica = f"{primary}, command: redis-server --replicaof n0 6379"
    sentinel = f"{primary}, command: redis-sentinel /sentinel.conf"
    config = read(tmp_path, compose(primary, replica, replica, *[sentinel] * 3))
    assert ("since 6.2.2" in open_premises(config).get("release", "")) == is_old


@pytest.mark.parametrize(
    ("server", "old", "new"),
    [
        ("image: 'mongo:{}', command: mongod --replSet rs", "3.0.15", "3.2.22"),
        ("image: 'quay.io/coreos/etcd:v{}'", "2.3.8", "3.3.0"),
    ],
)
def test_a_version_with_another_protocol_is_unconfirmed(tmp_path, server, old, new):
    assert "release" in open_premises(read(tmp_path, compose(*[server.format(old)] * 3)))
    assert "release" not in open_premises(read(tmp_path, compose(*[server.format(new)] * 3)))


@pytest.mark.parametrize(("tag", "point"), [("5.6", "AFTER_COMMIT"), ("5.7", None)])
def test_an_old_mysql_commits_before_it_waits_for_a_replica(tmp_path, tag, point):
    flags = "--log-bin --rpl_semi_sync_master_enabled=1 --rpl_semi_sync_slave_enabled=1"
    config = read(tmp_path, compose(*[f"image: 'mysql:{tag}', command: {flags}"] * 2))
    assert config.settings.get("rpl_semi_sync_source_wait_point") == point


SUBSCRIBE = "create subscription s connection 'host=n0' publication p;"


@pytest.mark.parametrize(
    ("image", "name", "script", "product"),
    [
        ("postgres", "init.sql", SUBSCRIBE.upper().replace(" ", "\r\n"), "logical replication"),
        ("postgres", "init.sh", f'#!/bin/sh\npsql -c "{SUBSCRIBE}"', "logical replication"),
        ("postgres", "init.sql", "SELECT pglogical.create_subscription();", "logical replication"),
        ("redis", "init.sh", "redis-cli -a x --cluster create n0:6379 n1:6379", "Redis Cluster"),
    ],
)
def test_a_script_for_another_kind_of_replication_is_refused_by_name(
    tmp_path, image, name, script, product
):
    with pytest.raises(InputError, match=f"does not model .*{product}"):
        read(tmp_path, compose(*[f"image: {image}"] * 2) | {name: script})


def test_a_subscription_in_a_comment_is_no_evidence(tmp_path):
    with pytest.raises(InputError, match="understood none of its keys"):
        read(tmp_path, compose("image: postgres") | {"init.sql": f"-- {SUBSCRIBE}\nSELECT 1;"})
