"""The racks of Kafka's brokers in configuration files."""

from pathlib import Path

import pytest

from capray import read_config


@pytest.mark.parametrize(
    ("racks", "is_applied"), [(["a", "a", "b"], True), (["a", "b", ""], False)]
)
def test_racks_apply_if_every_broker_has_one(
    tmp_path: Path, racks: list[str], is_applied: bool
) -> None:
    for node, rack in enumerate(racks):
        text = f"node.id={node}\nprocess.roles=broker,controller\nbroker.rack={rack}\n"
        (tmp_path / f"server{node}.properties").write_text(text)
    config = read_config(*sorted(tmp_path.iterdir()))
    assert config.settings.get("broker_rack") == (
        ["rack0", "rack0", "rack1"] if is_applied else None
    )
    assert ("broker.rack" in config.not_modelled) != is_applied


def test_the_racks_of_dedicated_controllers_follow_those_of_the_brokers(tmp_path: Path) -> None:
    services = [
        f"  k{node}:\n    image: apache/kafka:4.1.0\n"
        f"    environment: {{KAFKA_PROCESS_ROLES: {role}, KAFKA_BROKER_RACK: r{node}}}\n"
        for node, role in enumerate(["controller", "broker", "broker"])
    ]
    path = tmp_path / "compose.yaml"
    path.write_text("services:\n" + "".join(services))
    assert read_config(path).settings["broker_rack"] == ["rack0", "rack1", "rack2"]
