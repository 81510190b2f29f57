"""Each key of the installed MySQL, PostgreSQL and Patroni has a class, which `.ci/run real` checks.

repmgr prints no list of its keys.
"""

import os
import re
import subprocess

import pytest
from support.key_lists import assert_all_classified
from support.real_servers import SERVER_PATH

from capray.addons.databases.mysql.real_server import MySql
from capray.addons.databases.rdbms.real_server import Postgres
from capray.addons.real_servers.requirements import find_server

pytestmark = pytest.mark.skipif(
    not os.environ.get("CAPRAY_REAL"), reason="needs real database servers: run `.ci/run real`"
)

PLUGINS = "semisync_source.so;semisync_replica.so;group_replication.so;mysql_clone.so"


def output_of(database, program, *arguments):
    paths, _ = find_server(database, SERVER_PATH, None, {})
    command = [paths[program], *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout


def test_each_option_of_mysql_is_classified(tmp_path):
    options = ("--no-defaults", f"--datadir={tmp_path}", f"--plugin-load-add={PLUGINS}")
    text = output_of(MySql, "mysqld", *options, "--verbose", "--help")
    names = {name.replace("-", "_") for name in re.findall(r"(?m)^  (?:-., )?--([\w-]+)", text)}
    assert "group_replication_consistency" in names
    assert_all_classified("mysql", names)


def test_each_parameter_of_postgresql_is_classified():
    lines = output_of(Postgres, "postgres", "--describe-config").lower().splitlines()
    assert_all_classified("postgres", (line.partition("\t")[0] for line in lines))


def paths_in(schema, prefix=""):
    """Yield the dotted path of each value in a part of Patroni's schema."""
    from patroni.validator import AtMostOne, Case, Optional, Or

    if isinstance(schema, Or) and any(isinstance(one, dict) for one in schema.args):
        for alternative in schema.args:
            yield from paths_in(alternative, prefix) if isinstance(alternative, dict) else ()
    elif isinstance(schema, dict):
        for key, value in schema.items():
            if isinstance(key, (Or, AtMostOne)):
                assert isinstance(value, Case)
                yield from paths_in(value._schema, prefix)
            else:
                name = key.name if isinstance(key, Optional) else key
                yield from paths_in(value, f"{prefix}{name}.")
    else:
        yield prefix.rstrip(".")


def test_each_key_in_the_schema_of_patroni_is_classified():
    import patroni.postgresql  # noqa: F401 (Patroni 5.0.0 has a circular import if its validator is first.)
    from patroni.validator import schema

    assert_all_classified("patroni", paths_in(schema.validator))
