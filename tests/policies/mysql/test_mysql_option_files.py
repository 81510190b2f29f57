"""Reading my.cnf for the `mysql` policy."""

from pathlib import Path
from typing import Any

import pytest

from capray.addons.configs.cluster_from_files import read_config

SEMISYNC = """[mysqld]
rpl_semi_sync_master_enabled = 1
loose-rpl-semi-sync-master-timeout = 2500
slave_net_timeout = 12
transaction-isolation = read-committed
"""
GROUP = """[mysqld]
loose-group_replication_group_name = "aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa"
loose-group_replication_group_seeds = "a:33061,b:33061,c:33061,d:33061"
loose-group_replication_consistency = BEFORE
"""


@pytest.mark.parametrize(
    ("text", "nodes", "settings"),
    [
        (
            SEMISYNC,
            3,
            {
                "replication": "semisync",
                "rpl_semi_sync_source_timeout": "2500ms",
                "replica_net_timeout": "12s",
                "transaction_isolation": "READ-COMMITTED",
            },
        ),
        (GROUP, 4, {"replication": "group", "group_replication_consistency": "BEFORE"}),
        ("[mysqld]\nrpl_semi_sync_source_enabled = OFF\n", 3, {"replication": "async"}),
    ],
    ids=["semisync with old names", "group", "semisync switched off"],
)
def test_an_option_file_determines_the_replication_mode_and_the_settings(
    tmp_path: Path, text: str, nodes: int, settings: dict[str, Any]
) -> None:
    (tmp_path / "my.cnf").write_text(text)
    config = read_config(tmp_path / "my.cnf")
    assert (config.policy, config.nodes, config.settings) == ("mysql", nodes, settings)


def test_durability_options_in_my_cnf_are_read_as_settings(tmp_path: Path) -> None:
    (tmp_path / "my.cnf").write_text("[mysqld]\nsync_binlog=0\ninnodb_flush_log_at_trx_commit=1\n")
    expected = {"sync_binlog": 0, "innodb_flush_log_at_trx_commit": 1}
    assert read_config(tmp_path / "my.cnf").settings == expected
