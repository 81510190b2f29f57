"""Files that contradict a premise are refused, and the values that premises name are read right."""

import pytest
from support.config_samples import SAMPLES, compose, container, open_premises, read

from capray.addons.configs.table_of_faults.requirements import accept_unmodelled_keys, may_overstate
from capray.addons.configs.table_of_faults.usual_faults import fault_length_us
from capray.errors import InputError
from capray.replica import SECOND
from capray.scenario.scenario import from_dict

MYSQL = {"my.cnf": "[mysqld]\nserver_id=1\nlog_bin=binlog"}


def follow(host: str, more: str = "") -> str:
    return f"CHANGE REPLICATION SOURCE TO SOURCE_HOST='{host}'{more};"


def mysql(number: int, script: str = "") -> str:
    volumes = script and f", volumes: ['./{script}:/docker-entrypoint-initdb.d/a.sql']"
    return f"image: 'mysql:8.4', command: --server-id={number}{volumes}"


def bitnami(product: str, source: str) -> str:
    variables = {"REPLICATION_MODE": "slave" if source else "master", "MASTER_HOST": source}
    return container(
        f"bitnami/{product}", **{f"{product.upper()}_{k}": v for k, v in variables.items()}
    )


def backup(host: str) -> str:
    return f"image: postgres, command: 'pg_basebackup -h {host} -R && postgres -D /data'"


def replica(address: str) -> str:
    return f"image: redis, command: redis-server --replicaof {address}"


CHAINS = {
    "MySQL's chain": compose(mysql(1), mysql(2, "a.sql"), mysql(3, "b.sql"))
    | {"a.sql": follow("secret0"), "b.sql": follow("secret1")},
    "MySQL's ring": compose(mysql(1, "a.sql"), mysql(2, "b.sql"))
    | {"a.sql": follow("secret1"), "b.sql": follow("secret0")},
    "two channels": MYSQL
    | {"a.sql": follow("a", " FOR CHANNEL 'a'") + follow("b", " FOR CHANNEL 'b'")},
    "two ports": MYSQL | {"a.sql": follow("127.0.0.1") + follow("127.0.0.1", ", SOURCE_PORT=3307")},
    "base backups": compose(
        "image: postgres, command: -c wal_level=replica", backup("n0"), backup("n1")
    ),
    "primary_conninfo": {f"{it}/postgresql.conf": f"primary_conninfo = 'host={it}'" for it in "ab"},
    "replicaof": compose("image: redis", replica("n0 6379"), replica("n1 6379")),
    "Redis's ports": {f"{it}/redis.conf": f"replicaof 127.0.0.1 {it}" for it in (6379, 6380)},
    **{
        f"Bitnami's {product}": compose(*(bitnami(product, source) for source in ("", "n0", "n1")))
        for product in ("mysql", "postgresql", "redis")
    },
}


@pytest.mark.parametrize("name", CHAINS)
def test_several_sources_are_refused_without_their_addresses(tmp_path, name):
    with pytest.raises(InputError, match="more than one source") as refusal:
        read(tmp_path, CHAINS[name])
    assert "secret" not in str(refusal.value)


def test_two_postgresql_servers_may_name_each_other(tmp_path):
    assert read(tmp_path, CHAINS["primary_conninfo"], nodes=2).nodes == 2


def test_one_script_that_both_replicas_mount_settles_the_topology(tmp_path):
    files = compose(mysql(1), mysql(2, "a.sql"), mysql(3, "a.sql")) | {"a.sql": follow("n0")}
    assert "topology" not in open_premises(read(tmp_path, files))


def raft(own: str, partners: str) -> str:
    addresses = {"PATRONI_RAFT_SELF_ADDR": f"{own}:1", "PATRONI_RAFT_PARTNER_ADDRS": partners}
    return container("acme/patroni", PATRONI_NAME=own, **addresses)


def broker(voter: str) -> str:
    roles = {"KAFKA_PROCESS_ROLES": "broker,controller"}
    return container("apache/kafka", KAFKA_CONTROLLER_QUORUM_VOTERS=f"1@{voter}:1", **roles)


@pytest.mark.parametrize(
    "servers",
    [
        [raft("a", "b:1"), raft("b", "a:1"), raft("c", "")],
        [container("etcd", ETCD_INITIAL_CLUSTER=f"{it}=http://{it}:1") for it in "ab"],
        [container("zookeeper", ZOO_SERVERS=f"server.1={it}:1:2") for it in "ab"],
        [broker("a"), broker("b")],
        [container("cassandra", CASSANDRA_CLUSTER_NAME=name) for name in "aab"],
        [f"image: mysql, command: --group-replication-group-name={name}" for name in "aab"],
    ],
)
@pytest.mark.parametrize("nodes", [None, 3])
def test_separate_clusters_are_never_merged(tmp_path, servers, nodes):
    with pytest.raises(InputError, match="separate clusters"):
        read(tmp_path, compose(*servers), nodes=nodes)


def test_a_raft_cluster_whose_members_list_each_other_settles_the_coordination(tmp_path):
    config = read(tmp_path, compose(raft("a", "b:1"), raft("b", "a:1")))
    assert "coordination" not in open_premises(config)


# ---- MySQL's retries -----------------------------------------------------------------------------
@pytest.mark.parametrize(
    "files", [SAMPLES["bitnami mysql"], compose(bitnami("mysql", ""), bitnami("mysql", "n0"))]
)
def test_the_faults_outlast_the_retries_of_bitnamis_replica(tmp_path, files):
    config = read(tmp_path, files)
    assert "every 10s, up to 10 times" in open_premises(config)["retries"]
    assert fault_length_us(from_dict(config.scenario())) > (60 + 10 * 10) * SECOND


@pytest.mark.parametrize(
    "files",
    [
        MYSQL | {"a.sql": follow("a", ", SOURCE_CONNECT_RETRY=7, SOURCE_AUTO_POSITION=1")},
        MYSQL
        | {
            "a.sh": "#!/bin/sh\nmysql -e \"$(<start.sql), MASTER_HOST='a', MASTER_CONNECT_RETRY=7;\""
        },
        compose(mysql(1), mysql(2, "a.sql"))
        | {"a.sql": follow("n0", ", SOURCE_CONNECT_RETRY = 7")},
    ],
)
def test_the_retry_interval_is_read_beside_other_options(tmp_path, files):
    config = read(tmp_path, files)
    assert config.settings["source_connect_retry"] == "7s"
    assert config.unsafe == []


# ---- etcd's stream timeout -----------------------------------------------------------------------
@pytest.mark.parametrize(
    ("tag", "is_affected"),
    [
        *((tag, True) for tag in ("3.5.0", "3.5.36", "3.6.0", "3.6.17", "3.7.0", "3.7.4")),
        *((tag, False) for tag in ("3.4.45", "3.5.37", "3.6.18", "3.7.5", "3.6", "3.8.0")),
    ],
)
def test_the_releases_without_a_stream_timeout_recover_unconfirmed(tmp_path, tag, is_affected):
    config = read(tmp_path, compose(*[f"image: 'quay.io/coreos/etcd:v{tag}'"] * 3))
    assert config.settings.get("stream_timeout") == ("165s" if is_affected else None)
    assert ("recovery" in open_premises(config)) == is_affected


def test_a_late_recovery_proves_no_violation_until_it_is_accepted(tmp_path):
    config = read(tmp_path, compose(*["image: 'quay.io/coreos/etcd:v3.6.5'"] * 3))
    assert may_overstate(config, "availability_after")
    assert may_overstate(config, "convergence_us")
    assert not may_overstate(config, "availability_during")
    assert not may_overstate(accept_unmodelled_keys(config, ["recovery"]), "availability_after")


# ---- containers ----------------------------------------------------------------------------------
def test_the_flags_of_zookeepers_launcher_apply(tmp_path):
    server = "image: zookeeper, command: start-zookeeper --tick_time=6000 --sync_limit=10"
    config = read(tmp_path, compose(server))
    assert (config.settings["tick_time"], config.settings["sync_limit"]) == ("6s", 10)
    assert config.unsafe == []


def test_a_build_argument_makes_no_server(tmp_path):
    monitor = "build: {context: ./prometheus, args: [CASSANDRA_TARGETS=n0]}"
    assert (
        read(tmp_path, compose("build: ./cassandra", "build: {context: cassandra}", monitor)).nodes
        == 2
    )
