"""Each fix, pasted where its heading says, gives the cluster that capray simulated for the fix."""

from pathlib import Path

import pytest
from support.config_samples import SAMPLES, services
from support.pasting import paste, write_settings

import capray
from capray.addons.configs.advice.find_fix import candidate_fixes
from capray.addons.configs.cluster import ClusterConfig
from capray.addons.configs.table_of_faults.fault_trials import FaultRunner

pytestmark = pytest.mark.filterwarnings("ignore::capray.errors.InputWarning")
MEMBER = "scope: shop\nname: db1\nbootstrap:\n  dcs:\n    ttl: 40\n    loop_wait: 10\n"
NATIVE = {
    "patroni bootstrap": {
        "patroni.yml": f"{MEMBER}    postgresql: {{parameters: {{synchronous_commit: 'off'}}}}\n"
    },
    "patroni member": {"patroni.yml": f"{MEMBER}postgresql: {{parameters: {{fsync: 'off'}}}}\n"},
    "postgres": {"postgresql.conf": "wal_level = replica\nfsync = off\n"},
    "mysql 5.7 names": {
        "my.cnf": "[mysqld]\nrpl_semi_sync_master_enabled = 0\nslave_net_timeout = 30\n"
        "sync_binlog = 0\n[client]\nport = 3306\n"
    },
    "redis": {
        "redis.conf": "min-slaves-max-lag 9\nappendonly no\n",
        "sentinel.conf": "sentinel monitor mymaster db 6379 2\n",
    },
    "cassandra": {
        "cassandra.yaml": "commitlog_sync: periodic\n",
        "schema.cql": "CREATE KEYSPACE shop WITH replication = "
        "{'class': 'SimpleStrategy', 'replication_factor': 2};\n",
    },
    "zookeeper": {"zoo.cfg": "tickTime=2000\nsyncLimit=5\n"},
    "etcd flags": {
        "compose.yaml": services(
            etcd="{image: 'etcd:v3.4.9', scale: 3, command: etcd --election-timeout=5000}"
        )
    },
}
# The output of a server cannot be edited, and Oracle's operator ignores an edit.
COMMANDS = {
    "innodb cluster": 'setOption("expelTimeout", 0)',
    "config get": "CONFIG SET appendfsync always",
    "pg_settings": "ALTER SYSTEM SET fsync = on;",
    "show variables": "SET PERSIST rpl_semi_sync_source_timeout = 3600000;",
    "kafka-topics": "kafka-reassign-partitions.sh --bootstrap-server",
}
EDITABLE = {name: files for name, files in (SAMPLES | NATIVE).items() if name not in COMMANDS}


def write(folder: Path, files: dict[str, str]) -> list[Path]:
    folder.mkdir()
    for name, text in files.items():
        (folder / name).write_text(text)
    return sorted(folder.iterdir())


def runner_of(config: ClusterConfig) -> FaultRunner:
    return FaultRunner(config.scenario(), None, None)


def all_lines(config: ClusterConfig) -> str:
    fixes = candidate_fixes(runner_of(config), config)
    return str([write_settings(config, fix) for fix in fixes])


@pytest.mark.repeats
@pytest.mark.parametrize("name", EDITABLE)
def test_pasted_fix_gives_the_configuration_that_was_simulated(tmp_path, name):
    config = capray.read_config(*write(tmp_path / "before", EDITABLE[name]))
    for number, fix in enumerate(candidate_fixes(runner_of(config), config)):
        write(tmp_path / str(number), EDITABLE[name])
        lines = write_settings(config, fix)
        after = capray.read_config(*paste(tmp_path / str(number), lines))
        verified, read = runner_of(config).scenario(fix), runner_of(after).scenario({})
        assert (read.nodes, read.policy_settings) == (verified.nodes, verified.policy_settings), (
            lines
        )
        assert set(after.unsafe) <= set(config.unsafe), lines


@pytest.mark.parametrize(
    ("name", "expected", "useless"),
    [
        *((name, command, "'out.") for name, command in COMMANDS.items()),
        ("patroni bootstrap", "'patronictl edit-config': ['postgresql:',", "postgresql.conf"),
        ("strimzi topic", "(KafkaTopic a), under spec': ['replicas: 3']", "default.replication"),
        ("postgres", "'failover=automatic', \"promote_command=", "ALTER SYSTEM"),
        ("mysql 5.7 names", "rpl_semi_sync_master_timeout", "semi_sync_source"),
        ("cassandra", "basic.request.consistency = QUORUM", "CONSISTENCY"),
    ],
)
def test_recommended_lines_use_the_form_that_takes_effect_on_an_existing_cluster(
    tmp_path, name, expected, useless
):
    lines = all_lines(capray.read_config(*write(tmp_path / "in", (SAMPLES | NATIVE)[name])))
    assert expected in lines and useless not in lines


@pytest.mark.parametrize(
    ("policy", "setting", "value"),
    [
        ("mysql", "rpl_semi_sync_source_timeout", "365d"),
        ("kafka", "default_replication_factor", "5"),
        ("mongodb", "election_timeout", "4s"),
    ],
)
def test_fix_does_not_override_a_setting_that_is_already_stricter(policy, setting, value):
    config = ClusterConfig(policy=policy, nodes=5, settings={setting: value})
    fixes = candidate_fixes(runner_of(config), config)
    assert fixes and not any(setting in fix for fix in fixes)
