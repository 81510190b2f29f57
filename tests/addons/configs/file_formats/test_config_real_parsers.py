"""capray's parsers agree with the real programs. A test is skipped if its program is missing."""

import re
import shutil
import socket
import subprocess
import tempfile
import threading
import time
from pathlib import Path

import pytest

import capray
from capray.addons.configs.advice.checked_lines import checked_lines
from capray.addons.configs.file_formats.loader import Loader
from capray.addons.databases.mysql.config_syntax import parse_options
from capray.addons.databases.redis.advice import FENCED
from capray.errors import InputError, duration_us


def program(name: str) -> str:
    installed = sorted(Path("/usr/lib/postgresql").glob(f"*/bin/{name}"))
    path = str(installed[-1]) if installed else shutil.which(name)
    if path is None:
        pytest.skip(f"{name} is not installed")
    return path


def run(*command: object) -> subprocess.CompletedProcess[str]:
    words = list(map(str, command))
    return subprocess.run(words, capture_output=True, text=True, timeout=60, check=False)


@pytest.mark.repeats
@pytest.mark.parametrize(
    "text",
    [
        *(f"wal_sender_timeout = {value}" for value in ("010000", "0x2710", "1m", "'1.5 s'", "09")),
        *(f"wal_sender_timeout = {value}" for value in ("1d", "2500us", "5S", "5 s", '"5s"')),
        "WAL_SENDER_TIMEOUT'7s'# no space",
        "# a path C:\\\nwal_sender_timeout 4000",
        "wal_sender_timeout = 1s\ninclude_dir 'conf.d'",
        "include 'conf.d/a.conf'\ninclude_if_exists 'absent.conf'\nwal_sender_timeout = 8s",
        *(f"fsync = {value}" for value in ("of", "F", "y", "o", "0")),
    ],
)
def test_postgresql_conf_parser_agrees_with_postgres(tmp_path, text):
    (tmp_path / "conf.d").mkdir()
    for name, seconds in {"a.conf": 2, "b.conf": 3, ".z.conf": 4, "z.txt": 5}.items():
        (tmp_path / "conf.d" / name).write_text(f"wal_sender_timeout = {seconds}s")
    (tmp_path / "postgresql.conf").write_text(text + "\n")
    key = "fsync" if "fsync" in text else "wal_sender_timeout"
    real = run(program("postgres"), "-C", key, "-D", tmp_path).stdout.strip()
    try:
        value = capray.read_config(tmp_path / "postgresql.conf").settings[key]
        ours = ("off", "on")[value] if key == "fsync" else str(duration_us(value, key) // 1000)
    except InputError:
        ours = ""
    assert ours == real


def test_my_cnf_parser_agrees_with_my_print_defaults(tmp_path):
    (tmp_path / "conf.d").mkdir()
    (tmp_path / "conf.d/b.cnf").write_text("[mysqld]\nsync_binlog=2\n[client]\nport=1\n")
    (tmp_path / "conf.d/a.cnf").write_text("[server]\nsync_binlog=3\n")
    (tmp_path / "conf.d/c.conf").write_text("[mysqld]\nsync_binlog=4\n")
    (tmp_path / "my.cnf").write_text(
        "[client]\nport=2\n[MySQLd] # the server\n; a remark\n  log-bin\nwait_timeout = 5 # s\n"
        f'report_host = "a#b" # c\nplugin_load = a.so;b.so\n!includedir {tmp_path}/conf.d\n'
        "max_connections='7'\n[mysqld2]\nsync_binlog=9\n"
    )
    path = tmp_path / "my.cnf"
    real = run(program("my_print_defaults"), f"--defaults-file={path}", "mysqld", "server").stdout
    entries = parse_options(path.read_text(), Loader(path), path)
    assert [f"--{e.key}={e.value}".removesuffix("=ON") for e in entries] == real.splitlines()


def ask_redis(path: Path, *forms: list[str]) -> list[str]:
    """Start a server with a file, and return `CONFIG GET *` in each of the client's forms."""
    server, client = program("redis-server"), program("redis-cli")
    with tempfile.TemporaryDirectory() as short:  # The path of a socket has at most 107 bytes.
        address = Path(short, "socket")
        options = ["--port", "0", "--unixsocket", address, "--dir", path.parent]
        process = subprocess.Popen([server, path, *options], stdout=subprocess.DEVNULL)
        try:
            while (
                process.poll() is None and "PONG" not in run(client, "-s", address, "PING").stdout
            ):
                time.sleep(0.02)
            return [
                run(client, "-s", address, *form, "CONFIG", "GET", "*").stdout for form in forms
            ]
        finally:
            process.kill()
            process.wait()


def test_redis_conf_and_config_get_give_the_same_settings(tmp_path):
    (tmp_path / "more.conf").write_text("repl-timeout 35\nmin-slaves-to-write 2\n")
    (tmp_path / "redis.conf").write_text(
        f'repl-timeout 20\ninclude {tmp_path}/more.conf\n# a path C:\\\nAppendOnly "yes"\n'
        "\tappendfsync  'always'\nrepl-backlog-size 3M\nmin-replicas-to-write 1\n"
    )
    outputs = ask_redis(tmp_path / "redis.conf", ["--raw"], ["--no-raw"], ["--no-raw", "-3"])
    from_file = capray.read_config(tmp_path / "redis.conf").settings
    assert len(from_file) == 4
    for output in outputs:
        (tmp_path / "output").write_text(output)
        running = capray.read_config(tmp_path / "output")
        assert from_file.items() <= running.settings.items() and not running.unsafe


def paste_fixes(path: Path, *fixes: dict[str, str]) -> None:
    """Append the tested lines of each fix to the file."""
    for fix in fixes:
        advice = checked_lines(capray.read_config(path), fix)
        assert advice.check == "passed"
        path.write_text("\n".join([path.read_text(), *advice.lines[path.name], ""]))


def test_postgres_reads_the_recommended_lines(tmp_path):
    path = tmp_path / "postgresql.conf"
    path.write_text("fsync = off\nsynchronous_commit = off\n")
    paste_fixes(path, {"fsync": "true", "synchronous_commit": "on", "synchronous": "true"})
    expected = {"fsync": "on", "synchronous_commit": "on", "synchronous_standby_names": "*"}
    server = program("postgres")
    assert {
        key: run(server, "-C", key, "-D", tmp_path).stdout.strip() for key in expected
    } == expected


def test_redis_reads_the_recommended_lines(tmp_path):
    path = tmp_path / "redis.conf"
    path.write_text("appendonly no\nmin-slaves-max-lag 9\n")
    paste_fixes(path, FENCED, {"appendonly": "always"})
    [output] = ask_redis(path, ["--raw"])
    words = output.split("\n")
    expected = {"min-replicas-to-write": "1", "min-replicas-max-lag": "2", "appendonly": "yes"}
    assert (expected | {"appendfsync": "always"}).items() <= dict(
        zip(words[::2], words[1::2])
    ).items()


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return f"127.0.0.1:{listener.getsockname()[1]}"


def log_until(pattern: str, *command: object) -> str:
    """Start a server, and return its log up to the first line that matches a pattern."""
    log, words = "", list(map(str, command))
    with subprocess.Popen(
        words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as server:
        timer = threading.Timer(60, server.kill)
        timer.start()
        while not re.search(pattern, log) and (line := server.stdout.readline()):
            log += line
        timer.cancel()
        server.kill()
    return log


@pytest.mark.extended
def test_etcd_reads_the_recommended_lines(tmp_path):
    path, client, peer = tmp_path / "etcd.conf.yml", free_address(), free_address()
    path.write_text(
        f"name: a\ndata-dir: {tmp_path}/data\ninitial-cluster: a=http://{peer}\n"
        f"listen-client-urls: http://{client}\nadvertise-client-urls: http://{client}\n"
        f"listen-peer-urls: http://{peer}\ninitial-advertise-peer-urls: http://{peer}\n"
        "logger: zap\n"
    )
    paste_fixes(path, {"heartbeat_interval": "200ms", "election_timeout": "2s", "pre_vote": "true"})
    log = log_until("starting an etcd server", program("etcd"), "--config-file", path)
    expected = ('"heartbeat-interval":"200ms"', '"election-timeout":"2s"', '"pre-vote":true')
    assert all(text in log for text in expected), log


@pytest.mark.extended
def test_zookeeper_reads_the_recommended_lines(tmp_path):
    jars = Path("/usr/share/java")
    if not (jars / "zookeeper.jar").exists():
        pytest.skip("ZooKeeper is not installed")
    path, election = tmp_path / "zoo.cfg", free_address().partition(":")[2]
    (tmp_path / "myid").write_text("1")
    path.write_text(
        f"tickTime=2000\nsyncLimit=5\ninitLimit=5\ndataDir={tmp_path}\nstandaloneEnabled=false\n"
        f"admin.enableServer=false\nserver.1={free_address()}:{election};{free_address()}\n"
    )
    paste_fixes(path, {"tick_time": "1s", "sync_limit": "2"})
    classes = f"{jars}/zookeeper.jar:{jars}/slf4j-simple.jar"
    main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
    log = log_until("syncLimit set to", program("java"), "-cp", classes, main, path)
    assert "tickTime set to 1000" in log and "syncLimit set to 2" in log, log
