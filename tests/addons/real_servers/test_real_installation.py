"""`capray servers` and its installations, with shell scripts in place of conda and Maven."""

import json
import subprocess

import pytest
import typer

from capray.addons.real_servers import requirements
from capray.addons.real_servers.database_lookup import find_database
from capray.addons.real_servers.installation import look_for_server
from capray.commands.servers import servers
from capray.errors import InputError, InputWarning

CONDA = """echo "$@" >> "$0.calls"; /bin/mkdir "$4" "$4/bin" || exit 1
for name in etcd mysqld; do
    printf '#!/bin/sh\\necho 8.4.2' > "$4/bin/$name"; /bin/chmod +x "$4/bin/$name"
done"""
MAVEN = (
    "[ $3 = --strict-checksums ] || exit 1; "
    'libs=${7#*=}; /bin/mkdir "$libs"; : > "$libs/kafka_2.13-4.1.1.jar"'
)


@pytest.fixture
def add_program(tmp_path, monkeypatch):
    """Empty `PATH` and the user's directory, and return a function that adds a script to `PATH`."""

    def run(command):
        return subprocess.run(command, capture_output=True, text=True, check=False)

    def add(name, script):
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)

    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    monkeypatch.setattr(requirements, "_run_isolated", run)
    monkeypatch.setattr(requirements, "require_linux", lambda: None)
    monkeypatch.setattr(requirements, "require_namespaces", lambda: None)
    monkeypatch.setattr(requirements, "choose_network", lambda needs_relay: "bridge")
    return add


def test_a_failed_installation_does_not_count_and_is_repeated_once(add_program, tmp_path, capsys):
    add_program("conda", CONDA + "\necho 'error: the download ended early'; exit 1")
    with pytest.raises(typer.Exit):
        servers(["install", "etcd"])
    assert "conda failed (error: the download ended early)" in capsys.readouterr().err
    assert "capray servers install etcd" in look_for_server(find_database("etcd")).problem
    add_program("conda", CONDA)
    for _ in range(2):
        servers(["install", "etcd"], json_=True)
        assert json.loads(capsys.readouterr().out)["directory"].endswith("servers/etcd/bin")
    calls = (tmp_path / "conda.calls").read_text().splitlines()
    assert len(calls) == 2 and "--override-channels --channel conda-forge etcd=3.4" in calls[1]


def test_the_machines_own_server_is_preferred_unless_its_version_is_wrong(add_program, tmp_path):
    add_program("micromamba", CONDA)
    add_program("mysqld", "echo 10.11.6-MariaDB")
    servers(["install", "mysql"])
    assert look_for_server(find_database("mysql")).version == "8.4.2"
    add_program("mysqld", "echo 8.4.9")
    assert look_for_server(find_database("mysql")) == ("8.4.9", str(tmp_path), "")


def test_jars_need_conda_only_without_maven_and_java_17(add_program, tmp_path, capsys):
    add_program("mvn", MAVEN)
    add_program("java", "echo 'version \"11.0.2\"' >&2")
    with pytest.raises(typer.Exit):
        servers(["install", "kafka"])
    assert "needs micromamba, mamba or conda on PATH, to get openjdk=17" in capsys.readouterr().err
    add_program("java", "echo 'version \"17.0.2\"' >&2; echo 4.1.1")
    servers(["install", "kafka"])
    assert "log4j-slf4j-impl" in (tmp_path / "capray/servers/kafka/pom.xml").read_text()


@pytest.mark.parametrize("words", [["kafka"], ["install", "kafak"]])
def test_an_unknown_word_is_refused(words):
    with pytest.raises(InputError, match=f"'{words[-1]}' is not accepted"):
        servers(words)


@pytest.mark.filterwarnings("error")
def test_only_a_busy_machine_gets_a_warning(monkeypatch):
    ticks = iter([(0, 0), (90, 100), (90, 100), (110, 200)])
    monkeypatch.setattr(requirements, "read_cpu_ticks", lambda: next(ticks))
    monkeypatch.setattr(requirements, "CPU_SAMPLE_S", 0)
    requirements.warn_if_busy()
    with pytest.warns(InputWarning, match="too busy"):
        requirements.warn_if_busy()


def test_an_outdated_installation_is_named_and_replaced(add_program, tmp_path, capsys):
    add_program("micromamba", CONDA)
    servers(["install", "mysql"])
    complete = tmp_path / "capray/servers/mysql" / requirements.COMPLETE
    current = complete.read_text()
    complete.write_text("mysql-server=8.4.2\n")
    capsys.readouterr()
    servers([])
    assert "outdated servers with `capray servers install mysql`" in capsys.readouterr().err
    with pytest.warns(
        InputWarning, match="outdated; replace it with `capray servers install mysql`"
    ):
        requirements.find_server(find_database("mysql"), (), None, {})
    servers(["install", "mysql"])
    assert complete.read_text() == current
    assert "outdated servers" not in capsys.readouterr().err
