"""`--config` turns ZooKeeper's read-only mode on only where real servers would serve clients."""

from pathlib import Path

import pytest
from support.config_samples import bitnami, compose, container, read

KEY = "readonlymode.enabled"
FLAG = f"-D{KEY}=true"
LOCAL = "localSessionsEnabled=true"
ZOO_CFG = f"tickTime=500\n{LOCAL}"
NOBODY = "The read-only mode serves nobody without localSessionsEnabled=true"
NO_FLAG = f"Only the JVM flag {FLAG} enables"
ASSUMED = "the clients accept a read-only server"


def server(flags: str, image: str = "zookeeper") -> str:
    return container(image, JVMFLAGS=flags, ZOO_CFG_EXTRA=LOCAL)


def command(flags: str) -> dict[str, str]:
    return compose(f"{container('zookeeper', ZOO_CFG_EXTRA=LOCAL)}, command: java {flags} Main")


# Each case has the files, whether the mode is simulated, and a part of a note.
CASES = {
    "variable": (compose(server(f"-Xmx1g {FLAG}")), True, ASSUMED),
    "command": (command(FLAG), True, ASSUMED),
    "java.env": ({"zoo.cfg": ZOO_CFG, "java.env": f'SERVER_JVMFLAGS="{FLAG}"'}, True, ASSUMED),
    "unit": (
        {"zoo.cfg": ZOO_CFG, "zookeeper.service": f"[Service]\nExecStart=java {FLAG} Main"},
        True,
        ASSUMED,
    ),
    "chart": (bitnami("zookeeper", f"jvmFlags: {FLAG}\nconfiguration: {LOCAL}"), True, ASSUMED),
    "prefix in a chart": (
        bitnami("zookeeper", f"jvmFlags: -Dzookeeper.{KEY}=true\nconfiguration: {LOCAL}"),
        False,
        NO_FLAG,
    ),
    "overridden": (compose(server(f"{FLAG} -D{KEY}=false")), False, ""),
    "off": (compose(server(f"-D{KEY}=false")), False, ""),
    "global sessions": (compose(container("zookeeper", JVMFLAGS=FLAG)), False, NOBODY),
    "local sessions as a flag": (
        compose(container("zookeeper", JVMFLAGS=f"{FLAG} -Dzookeeper.{LOCAL}")),
        False,
        NOBODY,
    ),
    "key in zoo.cfg": ({"zoo.cfg": f"{ZOO_CFG}\n{KEY}=true"}, False, NO_FLAG),
    "prefix in a variable": (compose(server(f"-Dzookeeper.{KEY}=true")), False, NO_FLAG),
    "prefix in a command": (command(f"-Dzookeeper.{KEY}=true"), False, NO_FLAG),
    "another word for true": (compose(server(f"-D{KEY}=1")), False, NO_FLAG),
}


@pytest.mark.parametrize("name", CASES)
def test_the_mode_needs_the_jvm_property_and_local_sessions(name: str, tmp_path: Path) -> None:
    files, is_on, note = CASES[name]
    config = read(tmp_path, files, nodes=3)
    assert config.settings.get("read_only_mode", False) == is_on
    assert note in " ".join([*config.notes, *(premise.value for premise in config.premises)])
    assert config.unsafe == []


@pytest.mark.parametrize(
    "servers",
    [
        (server(FLAG), server("-Xmx1g")),
        (server(FLAG), server(f"-D{KEY}=false")),
        (server(FLAG, "zookeeper:3.6.3"),),
    ],
)
def test_mixed_or_old_servers_leave_the_answer_unconfirmed(
    servers: tuple[str, ...], tmp_path: Path
) -> None:
    assert read(tmp_path, compose(*servers)).unsafe == [KEY]


def test_the_users_own_setting_implies_local_sessions(tmp_path: Path) -> None:
    files = compose(container("zookeeper", JVMFLAGS=FLAG))
    assert read(tmp_path, files, settings={"read_only_mode": True}).settings["read_only_mode"]


def java_env(*lines: str) -> dict[str, str]:
    return {"zoo.cfg": ZOO_CFG, "java.env": "\n".join(lines)}


def unit(launcher: str, *lines: str) -> dict[str, str]:
    text = "\n".join(["[Service]", "User=zk", *lines, f"ExecStart=/opt/bin/{launcher}"])
    return {"zoo.cfg": ZOO_CFG, "zookeeper.service": text}


def image(name: str, rest: str = "", **variables: str) -> dict[str, str]:
    return compose(container(name, **variables, ZOO_CFG_EXTRA=LOCAL) + rest)


OWN, KAFKAS = "zkServer.sh start-foreground", "zookeeper-server-start.sh zookeeper.properties"
SET = f'SERVER_JVMFLAGS="{FLAG}"'
IN_UNIT = f'Environment="SERVER_JVMFLAGS={FLAG}"'
FOR_KAFKA = f'Environment="KAFKA_OPTS={FLAG}"'
PLACES = {
    "on": {
        "exported for java": java_env(f'export JAVA_TOOL_OPTIONS="{FLAG}"'),
        "extended": java_env(SET, 'SERVER_JVMFLAGS="$SERVER_JVMFLAGS -Xmx1g"'),
        "assigned last": java_env('SERVER_JVMFLAGS="-Xmx1g"', SET),
        "ZooKeeper's unit": unit(OWN, IN_UNIT),
        "Kafka's unit": unit(KAFKAS, FOR_KAFKA),
        "start script": {"zoo.cfg": ZOO_CFG, "zookeeper.sh": f"export {SET}\nexec bin/{OWN}"},
        "official image": image("zookeeper", SERVER_JVMFLAGS=FLAG),
        "own image and java's variable": image("acme/zookeeper", JDK_JAVA_OPTIONS=FLAG),
        "own image and its launcher": image("acme/zookeeper", f", command: {OWN}", JVMFLAGS=FLAG),
    },
    "off": {
        "client": java_env(f'CLIENT_JVMFLAGS="{FLAG}"', 'CLIENT_JVMFLAGS="$CLIENT_JVMFLAGS -ea"'),
        "client in an image": image("zookeeper", CLIENT_JVMFLAGS=FLAG),
        "no value": java_env(f'JVMFLAGS="-D{KEY}"'),
        "no value at last": java_env(f'JVMFLAGS="{FLAG} -D{KEY} -Xmx1g"'),
        "Kafka's variable in the official image": image("zookeeper", KAFKA_OPTS=FLAG),
    },
    "unconfirmed": {
        "replaced": java_env(SET, 'SERVER_JVMFLAGS="-Xmx2g"'),
        "single quotes": java_env(SET, "SERVER_JVMFLAGS='$SERVER_JVMFLAGS -ea'"),
        "unset": java_env(SET, "unset SERVER_JVMFLAGS"),
        "condition": java_env('if [ -n "$RO" ]; then', SET, "fi"),
        "replaced under a condition": java_env(SET, '[ -f /x ] && SERVER_JVMFLAGS=""'),
        "not exported": java_env(f'JAVA_TOOL_OPTIONS="{FLAG}"'),
        "through another variable": java_env(f'MY_OPTS="-ea {FLAG}"', 'JVMFLAGS="$MY_OPTS"'),
        "through the client's": java_env(
            f'CLIENT_JVMFLAGS="{FLAG}"', 'JVMFLAGS="$CLIENT_JVMFLAGS"'
        ),
        "two variables": java_env(SET, f'JVMFLAGS="-D{KEY}=false"'),
        "Kafka's variable": java_env(f'export KAFKA_OPTS="{FLAG}"'),
        "Kafka's script": unit(KAFKAS, IN_UNIT),
        "ZooKeeper's script": unit(OWN, FOR_KAFKA),
        "java.env with Kafka's script": unit(KAFKAS) | java_env(SET),
        "java.env replaces the unit's": unit(OWN, IN_UNIT) | java_env('SERVER_JVMFLAGS="-ea"'),
        "environment file": unit(OWN, IN_UNIT, "EnvironmentFile=/etc/default/zk"),
        "unknown launcher": unit("start-zookeeper", IN_UNIT),
        "argument of a script": unit(f"{OWN} {FLAG}"),
        "own image": image("acme/zookeeper", SERVER_JVMFLAGS=FLAG),
        "java skips the script": image("zookeeper", ", command: java Main", JVMFLAGS=FLAG),
        "two in an image": image("zookeeper", _JAVA_OPTIONS=FLAG, JVMFLAGS=f"-D{KEY}=false"),
    },
}


@pytest.mark.parametrize(
    ("result", "name"), [(result, name) for result, cases in PLACES.items() for name in cases]
)
def test_the_flag_counts_only_if_it_certainly_reaches_the_server(tmp_path, result, name):
    config = read(tmp_path, PLACES[result][name])
    assert config.settings.get("read_only_mode", False) == (result == "on")
    assert (KEY in config.unsafe) == (result == "unconfirmed")


def test_the_users_setting_settles_a_doubtful_flag(tmp_path):
    files = PLACES["unconfirmed"]["condition"]
    assert read(tmp_path, files, settings={"read_only_mode": True}).unsafe == []


def test_the_same_rule_applies_to_the_flag_of_a_timeout(tmp_path):
    line = 'JVMFLAGS="-Dzookeeper.cnxTimeout=700"'
    assert read(tmp_path, java_env(line)).settings["connection_timeout"] == "700ms"
    replaced = read(tmp_path, java_env(line, 'JVMFLAGS="-ea"'))
    assert "connection_timeout" not in replaced.settings
    assert replaced.unsafe == ["cnxTimeout"]


def test_a_property_without_zookeepers_prefix_is_not_applied(tmp_path):
    config = read(tmp_path, java_env('JVMFLAGS="-DcnxTimeout=700"'))
    assert "connection_timeout" not in config.settings
    assert config.unsafe == ["cnxTimeout"]
