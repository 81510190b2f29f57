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
    config = read(tmp_path, files)
    assert config.settings.get("read_only_mode", False) == is_on
    assert note in " ".join(config.notes)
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


def script_and_container(**variables: str) -> list[dict[str, str]]:
    script = "\n".join(f'export {name}="{flags}"' for name, flags in variables.items())
    return [
        {"zoo.cfg": ZOO_CFG, "java.env": script},
        compose(container("zookeeper", **variables, ZOO_CFG_EXTRA=LOCAL)),
        compose(container("acme/zookeeper", **variables, ZOO_CFG_EXTRA=LOCAL)),
    ]


@pytest.mark.parametrize(
    ("variables", "is_on"),
    [
        ({"JAVA_TOOL_OPTIONS": FLAG}, True),
        ({"JDK_JAVA_OPTIONS": FLAG}, True),
        ({"SERVER_JVMFLAGS": FLAG}, True),
        ({"CLIENT_JVMFLAGS": f"-Xmx1g {FLAG}"}, False),
        ({"JVMFLAGS": f"-D{KEY}=false", "JAVA_TOOL_OPTIONS": FLAG}, False),
        ({"_JAVA_OPTIONS": FLAG, "JVMFLAGS": f"-D{KEY}=false"}, True),
    ],
)
def test_scripts_and_containers_agree_on_the_variables_of_the_jvm(tmp_path, variables, is_on):
    for files in script_and_container(**variables):
        config = read(tmp_path, files)
        assert (config.settings.get("read_only_mode", False), config.unsafe) == (is_on, []), files


def test_an_unknown_variable_of_a_script_counts_only_if_the_script_passes_it_on(tmp_path):
    unused = read(tmp_path, script_and_container(MY_OPTS=FLAG)[0])
    assert ("read_only_mode" in unused.settings, unused.unsafe) == (False, [KEY])
    used = read(tmp_path, script_and_container(MY_OPTS=f"-ea {FLAG}", JVMFLAGS="$MY_OPTS")[0])
    assert (used.settings["read_only_mode"], used.unsafe) == (True, [])
