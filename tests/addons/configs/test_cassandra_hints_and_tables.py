"""The keys of Cassandra's hints, reads and bootstrap are applied or reported."""

import random

import pytest
from support.config_samples import read

from capray.addons.configs.table_of_faults.requirements import (
    accept_unmodelled_keys,
    with_risks_of_faults,
)

DISABLED = "hinted_handoff_disabled_datacenters"
KEYSPACE = (
    "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3};"
)
RETRIES = {"NONE": "never", "never": "never", "ALWAYS": "always", "99PERCENTILE": "99p"}


def two_centres(line, snitch="GossipingPropertyFileSnitch"):
    racks = {f"{dc}/cassandra-rackdc.properties": f"dc={dc}\nrack=r\ndc_suffix={dc}" for dc in "ab"}
    return {"cassandra.yaml": f"num_tokens: 4\nendpoint_snitch: {snitch}\n{line}", **racks}


@pytest.mark.parametrize(
    ("files", "has_hints", "unsafe"),
    [
        (two_centres(f"{DISABLED}: [a, b]"), False, []),
        (two_centres(f"{DISABLED}: [a]"), True, [DISABLED]),
        (two_centres(f"{DISABLED}: [c]"), True, []),
        (two_centres(f"{DISABLED}: []"), True, []),
        (two_centres(f"{DISABLED}: [datacenter1]", "SimpleSnitch"), False, []),
        (two_centres(f"{DISABLED}: [c]", "Ec2Snitch"), True, ["dc_suffix", DISABLED]),
        (two_centres("max_hints_size_per_host: 0B"), True, []),
        (two_centres("max_hints_size_per_host: 1MiB"), True, ["max_hints_size_per_host"]),
    ],
)
def test_limits_on_hints(tmp_path, files, has_hints, unsafe):
    config = read(tmp_path, files)
    assert (config.settings.get("hinted_handoff", True), config.unsafe) == (has_hints, unsafe)


@pytest.mark.parametrize("seed", range(12))
def test_the_last_option_of_each_table_is_compared(tmp_path, seed):
    stream = random.Random(seed)
    tables = dict.fromkeys("ab"[: stream.randint(1, 2)], "99p")
    lines = [KEYSPACE, *(f"CREATE TABLE k.{name} (id int PRIMARY KEY);" for name in tables)]
    for _ in range(stream.randint(1, 4)):
        name, text = stream.choice(list(tables)), stream.choice(list(RETRIES))
        tables[name] = RETRIES[text]
        lines.append(f"alter table {name} WITH comment = ';'\n AND speculative_retry='{text}';")
    config = read(tmp_path, {"a.cql": "\n".join(lines)})
    assert config.settings.get("speculative_retry", "99p") in tables.values()
    assert bool(config.unsafe) == (len(set(tables.values())) > 1)


def test_a_value_that_the_model_lacks_is_reported(tmp_path):
    text = "CREATE TABLE t (a int) WITH speculative_retry = '5ms' AND read_repair = 'NONE';"
    config = read(tmp_path, {"a.cql": text})
    assert config.settings["read_repair"] == "none"
    assert config.unsafe == ["speculative_retry"]
    config = read(tmp_path, {"a.cql": text.replace("5ms", "95percentile")})
    assert (config.not_modelled, config.unsafe) == (["speculative_retry"], [])


def test_auto_bootstrap_matters_only_if_a_node_joins(tmp_path):
    config = read(tmp_path, {"cassandra.yaml": "auto_bootstrap: false"})
    assert config.not_modelled == ["auto_bootstrap"]
    assert with_risks_of_faults(config, ["pause"]).unsafe == []
    assert with_risks_of_faults(config, ["add"]).unsafe == ["auto_bootstrap"]
    accepted = accept_unmodelled_keys(config, ["auto_bootstrap"])
    assert with_risks_of_faults(accepted, ["add"]).unsafe == []
