"""The steps, prices and notes on testing that come with the lines of a recommended change."""

import json
import random

import pytest
from support.command_line import run_cli

import capray
from capray.addons.configs.advice import advice_of
from capray.addons.configs.advice.checked_lines import checked_lines
from capray.addons.configs.advice.instructions import explain_change
from capray.addons.configs.cluster import ClusterConfig
from capray.addons.configs.entries import Place
from capray.addons.databases.cassandra.config_cql import parse_keyspaces
from capray.policies.mysql.settings import MySqlSettings

NETWORK = {"class": "NetworkTopologyStrategy"}
DEFAULT = "replication_factor"


def explain(policy, change, **fields):
    config = ClusterConfig(policy=policy, nodes=6, **fields)
    return explain_change(config, change, checked_lines(config, change))


def statement(verb, options, name="shop"):
    return f"{verb} KEYSPACE {name} WITH replication = {options};\n"


@pytest.mark.extended
def test_choose_prints_steps_and_prices_but_no_line_for_a_setting_that_nobody_varied(
    monkeypatch, capsys
):
    command = (
        "choose cassandra --nodes 3 --vary replication_factor=1,3 --fault crash-host=5s --rate 2"
    )
    _, out, _ = run_cli(monkeypatch, capsys, *command.split(), "--engine", "local", "--json")
    answer = json.loads(out.splitlines()[-1])
    assert {file for files in answer["configuration"] for file in files} == {"cqlsh"}
    assert "endpoint_snitch=gossiping_property_file" in answer["remark"]
    assert "nodetool repair" in answer["configuration_notes"][0]["steps"][0]
    assert "disk space" in answer["configuration_notes"][0]["prices"][0]


def test_price_follows_the_recommended_value():
    assert "for 500 ms" in explain("redis", {"down_after": "500ms"}).prices[0]
    assert "all in-sync replicas" in explain("kafka", {"acks": "all"}).prices[0]
    assert explain("kafka", {"acks": "1"}).prices == ()


@pytest.mark.parametrize(
    ("policy", "change", "fields", "sentence"),
    [
        ("dynamo", {"w": "2"}, {}, "This change is untried"),
        ("kafka", {"acks": "all", "min_insync_replicas": "2"}, {}, "change of acks is untried"),
        ("mysql", {"replication": "group"}, {}, "This change is untried"),
        ("mysql", {"replica_net_timeout": "8s"}, {"version": [5, 7]}, "This change is untried"),
        ("mysql", {"replica_net_timeout": "8s"}, {}, "tried on a running MySQL 8.4"),
        (
            "zookeeper",
            {"sync_limit": "2"},
            {"homes": {"zoo.cfg": Place(".env", "env", key="ZOO_")}},
            "not through an image",
        ),
    ],
)
def test_note_says_which_lines_were_tried_on_a_real_server(policy, change, fields, sentence):
    assert sentence in explain(policy, change, **fields).testing


@pytest.mark.parametrize(
    ("resource", "is_needed"), [("", True), ("Kafka", False), ("KafkaTopic", False)]
)
def test_kafka_gets_the_cluster_wide_command_unless_strimzi_applies_the_minimum(
    resource, is_needed
):
    places = {"min_insync_replicas": Place("a.yaml", "mapping", ("config",), resource=resource)}
    lines = explain("kafka", {"min_insync_replicas": "2"}, places=places).code
    assert ("--entity-default" in lines[-1]) == is_needed


@pytest.mark.parametrize(("before", "after"), [(10, "120"), (86_400, "1036800"), (0, "0")])
def test_mysql_replicas_that_retry_faster_keep_trying_for_as_long(before, after):
    fixes = advice_of("mysql").fixes(MySqlSettings(source_retry_count=before))
    assert [fix["source_retry_count"] for fix in fixes if "source_connect_retry" in fix] == [after]


@pytest.mark.parametrize(("value", "second"), [("3", 3), ("3,2", 2)])
def test_alter_keyspace_names_every_data_center(value, second):
    settings = {"strategy": "network_topology", "datacenters": 2}
    lines = explain("cassandra", {DEFAULT: value}, settings=settings).code
    assert lines[-1].endswith(f"Strategy', 'my_datacenter_1': 3, 'my_datacenter_2': {second}}};")


@pytest.mark.parametrize(
    ("later", "factor"),
    [
        (statement("ALTER", NETWORK | {DEFAULT: 3}), 2),
        (statement("ALTER", NETWORK | {"dc1": 3}, "IF EXISTS Shop"), 3),
        (statement("ALTER", {"class": "SimpleStrategy", DEFAULT: 3}), 3),
        (statement("CREATE", NETWORK | {"dc1": 3}, "IF NOT EXISTS shop"), 2),
        (
            "DROP KEYSPACE shop;" + statement("CREATE", NETWORK | {"dc1": 3}, "IF NOT EXISTS shop"),
            3,
        ),
    ],
)
def test_reader_applies_a_later_statement_as_cassandra_does(tmp_path, later, factor):
    file = tmp_path / "schema.cql"
    file.write_text(statement("CREATE", NETWORK | {"dc1": 2}) + later)
    config = capray.read_config(file)
    assert config.settings[DEFAULT] == factor
    assert config.unsafe == []


def test_alter_whose_result_depends_on_an_unknown_keyspace_is_unconfirmed(tmp_path):
    file = tmp_path / "schema.cql"
    file.write_text(statement("ALTER", NETWORK | {DEFAULT: 3}))
    assert capray.read_config(file).unsafe == ["NetworkTopologyStrategy"]


def test_reader_never_finds_more_replicas_than_random_statements_leave():
    draw = random.Random(0)
    centers = ["a", "b"]
    for _ in range(300):
        text = ""
        stored = {}  # Cassandra expands each statement at once, because it knows the data centers.
        for verb in ["CREATE", *["ALTER"] * draw.randrange(4)]:
            given = {
                key: draw.randint(1, 4)
                for key in draw.sample([*centers, DEFAULT], draw.randint(1, 2))
            }
            text += statement(verb, NETWORK | given)
            default = given.pop(DEFAULT, 0)
            stored = dict.fromkeys(centers, default) | stored | given if default else given
        read = {entry.key: entry.value for entry in parse_keyspaces(text)}
        assert int(read[DEFAULT]) <= min(stored.values()), text
