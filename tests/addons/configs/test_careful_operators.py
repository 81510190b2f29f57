"""An operator who answers a premise truthfully gets the right cluster, and is never worse off."""

from pathlib import Path

import pytest
from support.config_samples import SAMPLES, compose, container, open_premises, read, strimzi

import capray
from capray.addons.configs.products import formats
from capray.addons.configs.table_of_faults.open_premises import find_premises
from capray.addons.configs.table_of_faults.requirements import list_open_premises
from capray.commands.support.trials.config_options import read_config_under, sweep_from_config
from capray.commands.support.trials.trial_options import parse_settings
from capray.policies import load
from capray.scenario.parse_settings import settings_of

OUTPUTS = Path(__file__).parents[2] / "data" / "server_outputs"
PATRONI = {"patroni.yml": "scope: shop\netcd3: {hosts: 'n0:2379'}\nbootstrap: {dcs: {ttl: 30}}"}
PATRONI_SERVER = container("shop/patroni", PATRONI_SCOPE="shop")
PATRONI_PAIR = compose("image: etcd", PATRONI_SERVER, PATRONI_SERVER) | PATRONI
REDIS_PAIR = compose(
    "image: redis",
    "image: redis, command: redis-server --replicaof n0 6379",
    *["image: redis, command: redis-sentinel"] * 3,
)
KAFKA_RACKS = compose(
    *["image: zookeeper"] * 3,
    *(
        container("apache/kafka", KAFKA_ZOOKEEPER_CONNECT="n0,n1,n2", KAFKA_BROKER_RACK=rack)
        for rack in ("east", "east", "west", "west")
    ),
)
KRAFT = {"server.properties": "process.roles=broker\ncontroller.quorum.voters=1@a:1,2@b:1,3@c:1"}
KAFKA = {"server.properties": "log.dirs=/data\nbroker.id=1"}
MYSQL = {"my.cnf": "[mysqld]\nserver_id=1\nlog_bin=binlog"}
POSTGRES = {"postgresql.conf": "wal_level = replica"}
CLUSTERS = SAMPLES | {
    "patroni": PATRONI,
    "patroni pair": PATRONI_PAIR,
    "redis pair": REDIS_PAIR,
    "kafka": KAFKA,
    "kafka in racks": KAFKA_RACKS,
    "kraft": KRAFT,
    "mysql": MYSQL,
    "mysql group": {"my.cnf": "[mysqld]\nserver_id=1\nplugin_load_add=group_replication.so"},
    "orchestrator": MYSQL | {"orchestrator.conf.json": '{"RecoverMasterClusterFilters": ["a"]}'},
    "postgres": POSTGRES,
    "mongodb": {"mongod.conf": "replication:\n  replSetName: shop"},
    "etcd": {"etcd.conf.yml": "election-timeout: 500"},
    "etcd without a stream timeout": compose(*["image: 'etcd:3.6.5'"] * 3),
    "zookeeper": {"zoo.cfg": "tickTime=500"},
    "cassandra": {"cassandra.yaml": "endpoint_snitch: SimpleSnitch"},
    "cassandra with a level": {"cassandra.yaml": "num_tokens: 4"},
    "rdbms": POSTGRES,
    "cloudnativepg's chart": {"cnpg-values.yaml": "cluster: {storage: {size: 8Gi}}"},
    "cassandra in two data centres": compose(*["image: cassandra"] * 4)
    | {
        "schema.cql": "CREATE KEYSPACE a WITH replication = "
        "{'class': 'NetworkTopologyStrategy', 'east': 2, 'west': 2};"
    },
    "riak": {"riak.conf": "ring_size = 64"},
}


def read_sample(folder: Path, name: str, nodes: int | None = None, **stated: str):
    """Read one of the `CLUSTERS` with the options that its name implies."""
    own = {"write_consistency": "QUORUM"} if name == "cassandra with a level" else {}
    policy = "rdbms" if name == "rdbms" else None
    return read(folder, CLUSTERS[name], policy=policy, nodes=nodes, settings=own | stated)


def status_of(config: capray.ClusterConfig, name: str) -> str:
    return next(premise.status for premise in config.premises if premise.name == name)


# ---- repeating an assumed value ------------------------------------------------------------------
def resolve(config: capray.ClusterConfig, stated: dict[str, str]) -> dict:
    """Return the cluster's scenario with the `stated` settings parsed as `--set` parses them."""
    pairs = [f"{name}={value}" for name, value in stated.items() if name in config.settings]
    return config.scenario(settings=parse_settings(pairs))


def simulate_briefly(scenario: dict) -> list:
    fields = {"duration": "3s", "faults": [{"kind": "crash-host", "at": "1s", "nodes": [0]}]}
    return list(capray.simulate(scenario | fields, seed=1).history)


@pytest.mark.parametrize("name", CLUSTERS)
def test_repeating_an_assumed_value_settles_the_premise_and_keeps_the_scenario(tmp_path, name):
    plain = read_sample(tmp_path, name)
    policy = load(plain.policy)
    for premise in plain.premises:
        if premise.status != "open" or not premise.options:
            continue
        stated = dict(premise.options)
        nodes = int(stated.pop("nodes", 0)) or None
        repeated = read_sample(tmp_path, name, nodes, **stated)
        assert status_of(repeated, premise.name) == "option"
        assert open_premises(repeated).keys() < open_premises(plain).keys()
        assert set(repeated.unsafe) <= set(plain.unsafe)
        assert repeated.external_nodes == plain.external_nodes
        before, after = resolve(plain, {}), resolve(repeated, stated)
        assert before | {"settings": {}} == after | {"settings": {}}
        others = {key: value for key, value in after["settings"].items() if key not in stated}
        assert others == {key: it for key, it in before["settings"].items() if key not in stated}
        if settings_of(policy, before["settings"]) != settings_of(policy, after["settings"]):
            # The option spells out a default that depends on the cluster, such as "all nodes".
            assert simulate_briefly(before) == simulate_briefly(after), premise.name


def test_the_clusters_leave_every_premise_with_an_option_open(tmp_path):
    covered = set()
    for number, name in enumerate(CLUSTERS):
        config = read_sample(tmp_path / str(number), name)
        offered = [it for it in config.premises if it.status == "open" and it.options]
        covered |= {(formats()[config.policy].premises, it.name) for it in offered}
    missing = {
        (policy, premise.name)
        for policy, product in formats().items()
        for premise in product.premises
        if premise.settings or premise.name == "nodes"
        if (product.premises, premise.name) not in covered
    }
    assert missing == set()


# ---- the number of servers -----------------------------------------------------------------------
@pytest.mark.parametrize(
    ("files", "servers", "nodes", "placement"),
    [
        (REDIS_PAIR, 2, 3, {"sentinel_only": [2]}),
        (REDIS_PAIR, 1, 3, {"sentinel_only": [1, 2]}),
        (PATRONI_PAIR, 2, 3, {"standbys": [1], "etcd": [2]}),
        (PATRONI_PAIR, 3, 4, {"standbys": [1, 2], "etcd": [3]}),
        (KAFKA_RACKS, 4, 7, {"brokers": [0, 1, 2, 3], "controllers": [4, 5, 6]}),
        (KAFKA_RACKS, 2, 5, {"brokers": [0, 1], "controllers": [2, 3, 4]}),
        (KRAFT, 4, 7, {"brokers": [0, 1, 2, 3], "controllers": [4, 5, 6]}),
        (SAMPLES["strimzi"], 4, 4, {"brokers": [0, 1, 2, 3], "controllers": [0, 1, 2]}),
    ],
)
def test_the_number_of_servers_adds_and_removes_no_coordinator(
    tmp_path, files, servers, nodes, placement
):
    config = read(tmp_path, files, nodes=servers)
    assert config.server_count == servers
    assert config.scenario(nodes=servers)["nodes"] == nodes
    assert config.external_nodes == []
    assert {name: config.settings[name] for name in placement} == placement


@pytest.mark.parametrize(
    ("files", "setting", "value", "nodes"),
    [
        (PATRONI, "etcd", "3", 4),
        (PATRONI, "etcd", "2,3,4", 5),
        (PATRONI_PAIR, "etcd", "0,1,2", 3),
        (KAFKA, "controllers", "3,4,5", 6),
        (KAFKA, "controllers", "0", 3),
        (REDIS_PAIR, "sentinel_only", "3,4", 5),
    ],
)
def test_a_setting_places_coordinators_beside_or_after_the_servers(
    tmp_path, files, setting, value, nodes
):
    config = read(tmp_path, files, nodes=3, settings={setting: value})
    assert config.server_count == 3
    assert config.nodes == nodes
    assert capray.simulate(resolve(config, {setting: value}) | {"duration": "1s"}).nodes == nodes


def test_the_sizes_of_a_sweep_count_only_the_servers(tmp_path):
    read(tmp_path, PATRONI_PAIR)
    paths = [tmp_path / name for name in PATRONI_PAIR]
    sweep = sweep_from_config(paths, {"grids": [{"nodes": [2]}, {}]})
    assert [grid["nodes"] for grid in sweep["grids"]] == [[3], [3]]


@pytest.mark.parametrize("files", [PATRONI, KAFKA, SAMPLES["zalando"], SAMPLES["cloudnativepg"]])
def test_a_store_that_never_fails_is_a_premise_that_says_so(tmp_path, files):
    config = read(tmp_path, files, nodes=2)
    (premise,) = (it for it in config.premises if it.name == "coordination")
    assert config.external_nodes == [2]
    assert "never unavailable" in premise.value
    assert premise.options == {}


# ---- the line to paste ---------------------------------------------------------------------------
def test_the_line_to_paste_states_values_and_accepts_only_the_other_premises(tmp_path):
    line = list_open_premises(read(tmp_path, KAFKA), ["lost_writes"])[-1]
    assert line.partition(": ")[2] == (
        "--nodes 3 --set controllers=0,1,2 --set default_replication_factor=1 "
        "--set min_insync_replicas=1 --set acks=all --set eligible_leader_replicas=true "
        "--accept-unmodelled release"
    )


def test_the_line_to_paste_places_no_node_if_zones_change_the_default_placement(tmp_path):
    read(tmp_path, PATRONI)
    config = read_config_under([tmp_path / "patroni.yml"], {"nodes": 5, "zones": 3}, [])
    line = list_open_premises(config, ["lost_writes"])[-1]
    assert line.endswith(": --set version=4.1.5 --accept-unmodelled coordination")


@pytest.mark.parametrize(
    ("settings", "column", "is_needed"),
    [
        ({}, "lost_writes", False),
        ({}, "write_outage_us", False),
        ({}, "convergence_us", True),
        ({"promote_after": "5s"}, "lost_writes", True),
        ({"replication": "semisync"}, "write_outage_us", True),
    ],
)
def test_mysqls_retries_matter_to_writes_only_if_writes_depend_on_replicas(
    tmp_path, settings, column, is_needed
):
    premises = find_premises(read(tmp_path, MYSQL, settings=settings), "open", [column])
    assert ("retries" in [premise.name for premise in premises]) == is_needed


# ---- releases ------------------------------------------------------------------------------------
@pytest.mark.parametrize(
    ("image", "status"),
    [
        ("mysql:5.6.51", "open"),
        ("mysql:5.7.6", "open"),
        ("mysql:5.7.7", "files"),
        ("mongo:8.0.13", "files"),
        ("mongo:9.0.2", "open"),
    ],
)
def test_a_release_without_a_model_stays_open_and_offers_no_value(tmp_path, image, status):
    config = read(tmp_path, compose(f"image: '{image}'"))
    assert status_of(config, "release") == status
    assert "version=" not in list_open_premises(config, ["lost_writes"])[-1]


def test_a_calendar_version_of_mysql_settles_the_release(tmp_path):
    config = read(tmp_path, {"out.txt": "log_bin\tON\nsync_binlog\t1\nversion\t26.10.0\n"})
    assert config.version == [26, 10, 0]
    assert status_of(config, "release") == "files"


@pytest.mark.parametrize(
    ("versions", "status", "has_feature"),
    [
        ("version: 4.1.1", "open", True),
        ("version: 4.1.1, metadataVersion: 4.1-IV1", "open", True),
        ("version: 4.1.1, metadataVersion: 3.9-IV0", "files", False),
        ("version: 3.9.1", "files", False),
    ],
)
def test_only_an_old_version_settles_the_eligible_leader_replicas(
    tmp_path, versions, status, has_feature
):
    config = read(tmp_path, {"k.yaml": strimzi("Kafka", f"{{kafka: {{replicas: 3, {versions}}}}}")})
    assert status_of(config, "eligible-leaders") == status
    assert config.settings.get("eligible_leader_replicas", True) == has_feature


@pytest.mark.parametrize(("has_feature", "minimum"), [(True, 1), (False, 2)])
def test_the_brokers_decide_the_minimum_isr_without_eligible_leader_replicas(
    tmp_path, has_feature, minimum
):
    files = {
        "server.properties": "node.id=1\nprocess.roles=broker\nmin.insync.replicas=2",
        "controller.properties": "node.id=2\nprocess.roles=controller",
    }
    config = read(tmp_path, files, settings={"eligible_leader_replicas": has_feature})
    assert config.settings.get("min_insync_replicas", 1) == minimum


# ---- the files that capray asks for --------------------------------------------------------------
@pytest.mark.parametrize(
    ("name", "premises"),
    [
        ("sentinel-master.txt", ["nodes", "topology", "failover-tool"]),
        ("sentinel-master-terminal.txt", ["nodes", "topology", "failover-tool"]),
        ("show-variables.txt", ["release"]),
        ("show-variables-8.4.txt", ["release"]),
        ("rs-conf.txt", ["nodes"]),
        ("kafka-topics.txt", ["topics"]),
        ("describe-keyspace.cql", ["keyspaces"]),
    ],
)
def test_the_output_of_a_real_server_settles_its_premises(name, premises):
    config = capray.read_config(OUTPUTS / name)
    assert [status_of(config, premise) for premise in premises] == ["files"] * len(premises)
    assert config.unsafe == []
    # The MySQL server had no network, which is rightly a doubt about its outages.
    assert set(config.unsafe_for_outages) <= {"skip_networking"}


def mounting(image: str, name: str) -> dict[str, str]:
    return compose(f"image: {image}, volumes: ['./{name}:/etc/{name}']")


@pytest.mark.parametrize("text", ["[global]\nrepo1-path=/backups\n", "# Nothing yet\n", ""])
def test_a_mounted_file_without_settings_settles_its_doubt(tmp_path, text):
    files = mounting("postgres", "pgbackrest.conf")
    assert read(tmp_path, files).unsafe == ["pgbackrest.conf"]
    assert read(tmp_path, files | {"pgbackrest.conf": text}).unsafe == []
    with pytest.raises(capray.InputError, match="is not accepted"):
        read(tmp_path, POSTGRES | {"pgbackrest.conf": text})


@pytest.mark.parametrize(("engine", "unsafe"), [("InnoDB", []), ("MyISAM", ["init.sql"])])
def test_a_script_that_a_server_runs_stays_a_risk_only_if_its_tables_can_lose_writes(
    tmp_path, engine, unsafe
):
    files = compose("image: mysql, volumes: ['./sql:/etc/mysql/conf.d']") | {
        "sql/init.sql": f"ALTER USER a IDENTIFIED BY 'b';\nCREATE TABLE t (a INT) ENGINE={engine};"
    }
    assert read(tmp_path, files).unsafe == unsafe


def test_capray_asks_for_no_secret(tmp_path):
    assert read(tmp_path, mounting("mongo", "mongod-keyfile")).unsafe == []
    reasons = read(tmp_path, mounting("mysql", "passwords.cnf")).reasons
    assert reasons["passwords.cnf"].endswith("(a copy without the secrets is enough)")


def test_the_requested_policy_identifies_the_chart_of_anonymous_values(tmp_path_factory):
    files = {"values.yaml": "architecture: replicaset\nreplicaCount: 3"}
    config = read(tmp_path_factory.mktemp("plain"), files, policy="mongodb")
    assert config.settings["arbiters"] == [3]
