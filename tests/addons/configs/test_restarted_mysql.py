"""A value of MySQL counts only if a restarted server would still have it."""

import pytest
from support.config_samples import compose, read

from capray.addons.configs.entries import Entry
from capray.addons.configs.table_of_faults.requirements import why_requirements_cannot_pass
from capray.addons.databases.mysql.config_syntax import without_modifiers

SEMISYNC = "rpl_semi_sync_replica_enabled = ON\n"
SOURCE = "rpl_semi_sync_source_enabled"


@pytest.mark.parametrize(
    ("options", "script", "unsafe"),
    [
        ("sync_binlog = 0", "SET GLOBAL sync_binlog = 1;", ["sync_binlog"]),
        ("", "SET @@GLOBAL.sync_binlog = 0;", ["sync_binlog"]),
        ("sync_binlog = 0", "SET PERSIST sync_binlog = 1;", []),
        ("sync_binlog = 0", "SET GLOBAL sync_binlog = 0;", []),
        ("", "SET GLOBAL sync_binlog = 1;", []),
        ("", "SET GLOBAL sync_binlog = 0; SET GLOBAL sync_binlog = 1;", []),
        ("sync_binlog = 0", "SET GLOBAL sync_binlog = 1; SET PERSIST sync_binlog = 1;", []),
        ("slave_net_timeout = 9", "SET GLOBAL replica_net_timeout = 9;", []),
        ("sync_binlog = 1", "SET GLOBAL sync_binlog = 1; SET GLOBAL general_log = 1;", []),
        ("sync_binlog = 0", "SET PERSIST_ONLY sync_binlog = 1;", ["sync_binlog"]),
        ("", "SET @@persist_only.sync_binlog = 0;", ["sync_binlog"]),
        ("", "SET PERSIST_ONLY sync_binlog = 1;", []),
        (SEMISYNC, f"SET PERSIST_ONLY {SOURCE} = ON;", [SOURCE]),
        ("sync_binlog = 0", "SET GLOBAL sync_binlog = 1; SET PERSIST_ONLY sync_binlog = 1;", []),
        (SEMISYNC, f"SET GLOBAL {SOURCE} = ON;", [SOURCE]),
        (SEMISYNC, f"SET PERSIST {SOURCE} = ON;", []),
        (f"{SEMISYNC}{SOURCE} = 1", f"SET GLOBAL {SOURCE} = ON;", []),
        ("", "SET GLOBAL group_replication_group_name = 'a';", ["group_replication_group_name"]),
    ],
)
def test_a_value_that_a_restart_changes_is_unconfirmed(tmp_path, options, script, unsafe):
    config = read(tmp_path, {"my.cnf": f"[mysqld]\nlog_bin\n{options}", "a.sql": script})
    assert config.unsafe == unsafe
    assert ("use SET PERSIST" in why_requirements_cannot_pass(config)) == bool(unsafe)


@pytest.mark.parametrize("statement", ["RESET PERSIST;", "reset persist if exists sync_binlog;"])
def test_reset_persist_is_unconfirmed(tmp_path, statement):
    files = {
        "my.cnf": "sync_binlog = 0",
        "a.sql": "SET PERSIST sync_binlog = 1;",
        "b.sql": statement,
    }
    assert "RESET PERSIST" in read(tmp_path, files).unsafe


@pytest.mark.parametrize(("image", "unsafe"), [("mysql", []), ("own/mysql", ["sync_binlog"])])
def test_persist_only_applies_if_the_image_restarts_the_server(tmp_path, image, unsafe):
    files = compose(f"image: {image}, volumes: ['./a.sql:/docker-entrypoint-initdb.d/a.sql']")
    config = read(tmp_path, files | {"a.sql": "SET PERSIST_ONLY sync_binlog = 0;"})
    assert config.settings["sync_binlog"] == 0
    assert config.unsafe == unsafe


def test_set_global_does_not_hide_the_one_server_whose_file_differs(tmp_path):
    files = {f"db{n}.cnf": f"server_id = {n + 1}\nsync_binlog = {n}" for n in (0, 1)}
    assert read(tmp_path, files | {"a.sql": "SET GLOBAL sync_binlog = 1;"}).unsafe == [
        "sync_binlog"
    ]


def test_a_value_that_the_user_gives_replaces_the_statement(tmp_path):
    files = {"my.cnf": "sync_binlog = 0", "a.sql": "SET GLOBAL sync_binlog = 1;"}
    assert read(tmp_path, files, settings={"sync_binlog": 0}).unsafe == []


@pytest.mark.parametrize(("scope", "keys"), [("GLOBAL", ["read_only"]), ("PERSIST", [])])
def test_a_source_stays_writable_only_with_set_persist(tmp_path, scope, keys):
    files = {f"db{n}.cnf": f"server_id = {n}\nlog_bin\nread_only = ON" for n in (1, 2)}
    config = read(tmp_path, files | {"a.sql": f"SET {scope} read_only = OFF;"})
    assert config.unsafe_for_outages == keys


# `mysqld --verbose --help` of 8.4.2 shows these values.
@pytest.mark.parametrize(
    ("option", "meaning"),
    [
        ("skip-log-bin=on", "log-bin=OFF"),
        ("skip-log-bin=OFF", "log-bin=OFF"),
        ("disable-log-bin=yes", "log-bin=OFF"),
        ("skip-relay-log-purge=0", "relay-log-purge=ON"),
        ("enable-relay-log-purge=0", "relay-log-purge=OFF"),
        ("enable-relay-log-purge=OFF", "relay-log-purge=ON"),
        ("skip-replica-start=0", "skip-replica-start=0"),
        ("skip-skip-replica-start=ON", "skip-replica-start=OFF"),
    ],
)
def test_a_prefix_has_the_meaning_that_the_server_gives_it(option, meaning):
    entry = without_modifiers(Entry(*option.split("=")))
    assert f"{entry.key}={entry.value}" == meaning
