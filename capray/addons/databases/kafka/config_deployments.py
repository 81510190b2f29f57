"""Read Kafka's topics, the output of its tools, Strimzi's resources and Bitnami's chart.

The defaults come from Strimzi 1.2 (KafkaCluster.java and KafkaTopicSpec.java) and from Bitnami's
chart kafka 32.4 (values.yaml and the ConfigMap of its controllers).

Each topic is a section of its own with the role `topic`. Its replication factor has the key of the
brokers' default, because the simulated topic is created with that setting.
"""

import re

from capray.addons.configs.entries import DEFAULT_OF, Entry, Section, last_value
from capray.addons.configs.file_formats.bitnami import (
    GRACE,
    chart_section,
    read_role_block,
    report_no_effect,
)
from capray.addons.configs.file_formats.line_files import parse_properties
from capray.addons.configs.file_formats.stop_keys import read_pod_stop
from capray.addons.configs.file_formats.yaml_cursor import Cursor

FACTOR = "default.replication.factor"
RACK_IS_ZONE = "rack.is.zone"  # This entry says that the deployment sets broker.rack to the zone.
METADATA_VERSION = "metadata.version"  # This entry has the version that an operator pins.
ZOOKEEPER_REPLICAS = "zookeeper.pods"  # This entry has the size of a managed ensemble.
TOPIC_KEYS = {  # The keys that a topic can override, with their settings.
    FACTOR: "default_replication_factor",
    "min.insync.replicas": "min_insync_replicas",
    "unclean.leader.election.enable": "unclean_leader_election_enable",
}
_OLD_VALUES = ("extraConfig", "extraConfigYaml")
_NEW_VALUES = ("overrideConfiguration",)
_DESCRIBED = re.compile(r"(?m)^Topic: ?(\S+)\s.*ReplicationFactor: ?(\d+)(?:\s+Configs: ?(.*))?")
_HEADING = re.compile(r"(?m)^(All|Dynamic|Default) configs for (topic|brokers?) (\S+).*")
_CONFIG = re.compile(r"(?m)^ *([a-z][\w.]*)=(.*?) sensitive=(?:true|false) synonyms=")
_PAIR = re.compile(r"([a-z][\w.]*)=([^,\s'\"]*)")


def _topic(factor: list[Entry], configs: list[Entry]) -> Section:
    return Section([*factor, *configs], role="topic", kind="topic")


def parse_descriptions(text: str) -> list[Section]:
    """Read the output of `kafka-topics --describe` and `kafka-configs --describe`."""
    topics: dict[str, Section] = {}
    for name, factor, configs in _DESCRIBED.findall(text):
        own = [Entry(key, value) for key, value in _PAIR.findall(configs)]
        topics[name] = _topic([Entry(FACTOR, factor)], own)
    sections = []
    _, *parts = _HEADING.split(text)
    for scope, entity, name, body in zip(parts[::4], parts[1::4], parts[2::4], parts[3::4]):
        entries = [Entry(key, value) for key, value in _CONFIG.findall(body) if value != "null"]
        if entity == "topic":
            topics.setdefault(name, _topic([], [])).entries += entries
        else:
            partial = (
                ["keys without a dynamic value have Kafka's defaults"] if scope != "All" else []
            )
            sections.append(Section(entries, guesses=partial))
    lists = re.findall(r"\bReplicas: ?([\d,]+)", text)
    if topics and (brokers := {broker for listed in lists for broker in listed.split(",")}):
        sections.append(Section([Entry("described.brokers", str(len(brokers)))]))
    return [*sections, *(topic for name, topic in topics.items() if not name.startswith("_"))]


def find_topics(text: str) -> list[Section]:
    """Return the topics that `kafka-topics --create` or a variable `KAFKA_CREATE_TOPICS` creates."""
    sections = []
    for command in re.split(r"kafka-topics", text.replace("\\\n", " "))[1:]:
        factor = re.search(r"--replication-factor[ =]+([\w$]+)", command)
        pairs = re.findall(rf"--config[ =]+['\"]?{_PAIR.pattern}", command)
        if factor or pairs:
            own = [Entry(FACTOR, factor[1])] if factor else []
            sections.append(_topic(own, [Entry(key, value) for key, value in pairs]))
    for listed in re.findall(r"KAFKA_CREATE_TOPICS=(.*)", text):
        factors = re.findall(r":\d+:(\d+)", listed)
        sections += [_topic([Entry(FACTOR, factor)], []) for factor in factors]
    return sections


def _strimzi_cluster(resource: Cursor) -> str:
    label = resource["metadata.labels"].child("strimzi.io/cluster").text
    return resource["metadata.name"].text if resource.resource == "Kafka" else label


def _storage(section: Section, spec: Cursor) -> Section:
    volumes = [spec["storage"], *spec["storage.volumes"].children()]
    if any(volume["type"].text == "ephemeral" for volume in volumes):
        section.unsafe.append("ephemeral")
    return section


def read_strimzi_kafka(resource: Cursor) -> list[Section]:
    """Read a `Kafka` resource. Its own number of replicas counts only without node pools."""
    kafka = resource["spec.kafka"]
    entries = [*kafka["config"].mapping(), *kafka["metadataVersion"].entry(METADATA_VERSION)]
    mode = resource["metadata.annotations"].child("strimzi.io/kraft").text
    if (keepers := resource["spec.zookeeper.replicas"].count(0)) and mode != "enabled":
        entries.append(Entry(ZOOKEEPER_REPLICAS, str(keepers)))
        entries += resource["spec.zookeeper"].entry("zookeeper.connect", "managed")
    if "zone" in kafka["rack.topologyKey"].text.lower():  # Another label may name hosts or regions.
        entries.append(Entry(RACK_IS_ZONE, "true"))
    count, image = kafka["replicas"].count(0), f"kafka:{kafka['version'].text}"
    section = Section(entries, nodes=count, image=image, kind="strimzi")
    section.cluster = _strimzi_cluster(resource)
    if kafka["rack"] and not last_value(entries, RACK_IS_ZONE):
        section.notes.append("spec.kafka.rack is not applied, because it names no label of zones.")
    section.homes["server.properties"] = kafka["config"].place("mapping")
    read_pod_stop(section, kafka["template.pod"][GRACE])
    return [_storage(section, kafka)]


def read_strimzi_pool(resource: Cursor) -> list[Section]:
    """Read a `KafkaNodePool`."""
    spec = resource["spec"]
    role = ",".join(item.text for item in spec["roles"].children())
    section = Section(nodes=spec["replicas"].count(0), role=role, kind="pool")
    section.cluster = _strimzi_cluster(resource)
    if spec["template"]:
        read_pod_stop(section, spec["template.pod"][GRACE])
    return [_storage(section, spec)]


def read_strimzi_topic(resource: Cursor) -> list[Section]:
    """Read a `KafkaTopic`."""
    spec = resource["spec"]
    topic = _topic(spec["replicas"].entry(FACTOR), spec["config"].mapping())
    topic.cluster = _strimzi_cluster(resource)
    topic.homes["default_replication_factor"] = spec["replicas"].own_place()
    for setting in ("min_insync_replicas", "unclean_leader_election_enable"):
        topic.homes[setting] = spec["config"].place("mapping")
    return [topic]


def _is_before_32(values: Cursor) -> bool:
    """Return whether the values are for a chart before version 32, by the best evidence in them.

    That version removed ZooKeeper and the block `kraft`, moved to Kafka 4, and replaced
    `extraConfig` with `overrideConfiguration` (the upgrade notes in the chart's README).
    """
    if values.chart_major is not None:
        return values.chart_major < 32
    if _has_zookeeper(values):
        return True
    if major := re.match(r"(\d)\.", values["image.tag"].text):
        return int(major[1]) < 4
    blocks = (values, values["broker"], values["controller"])
    if any(block["overrideConfiguration"] for block in blocks) and not values["kraft"]:
        return False
    has_old_key = any(block[key].tree is not None for block in blocks for key in _OLD_VALUES)
    return has_old_key or bool(values["kraft"]) or any("=" in b["config"].text for b in blocks)


def _has_zookeeper(values: Cursor) -> bool:
    return values["zookeeper.enabled"].is_on() or bool(values["externalZookeeper.servers"])


def _read_properties(section: Section, block: Cursor, is_old: bool) -> None:
    """Add the values from which this version of the chart writes server.properties."""
    rendered, dropped = (_OLD_VALUES, _NEW_VALUES) if is_old else (_NEW_VALUES, _OLD_VALUES)
    for value in map(block.child, ("config", *rendered)):
        section.entries += (
            value.lines(parse_properties) if is_old and value.text else value.document()
        )
    for value in filter(None, map(block.child, dropped)):
        reason = f"the chart takes {rendered[0]} {'before' if is_old else 'since'} version 32"
        if block.chart_major is None:  # The value stays unread, so the answer is unconfirmed.
            section.notes.append(f"{value.key} is not applied, because {reason}.")
        else:
            report_no_effect(section, value, reason)


def read_bitnami_chart(values: Cursor) -> list[Section]:
    """Read the values of Bitnami's chart, whose controllers are brokers too by default."""
    controller, provisioning = values["controller"], values["provisioning"]
    is_old = _is_before_32(values)
    # The chart mounts server.properties, so the image's variables do not reach the brokers.
    shared = chart_section(values, "kafka 32.4", [], 0, tag="4.0.0", renders=())
    _read_properties(shared, values, is_old)
    if is_old:
        shared.image = f"chart:{values['image.tag'].text or '3.9'}"
        shared.guesses = (
            ["the chart is older than version 32"] if values.chart_major is None else []
        )
        shared.homes["server.properties"] = values["extraConfig"].place("text")
        if _has_zookeeper(values):
            shared.entries.append(Entry("zookeeper.connect", "managed"))
        if values["zookeeper.enabled"].is_on():
            keepers = values["zookeeper.replicaCount"].count(1)
            shared.entries.append(Entry(ZOOKEEPER_REPLICAS, str(keepers)))
    else:
        shared.homes["server.properties"] = values["overrideConfiguration"].place("mapping")
    if values["brokerRackAwareness.enabled"].is_on():
        shared.entries.append(Entry(RACK_IS_ZONE, "true"))
    sections = [shared]
    role = "controller" if controller["controllerOnly"].is_on() else "broker,controller"
    for block, own_role, usual in ((values["broker"], "broker", 0), (controller, role, 3)):
        if count := block["replicaCount"].count(usual):
            section = Section(nodes=count, role=own_role, kind="chart")
            _read_properties(section, block, is_old)
            if block["config"] and values["config"]:  # The role's value replaces the shared one.
                section.unsafe.append(f"{block.key}.config")
            sections.append(read_role_block(section, block, renders=(GRACE,)))
        else:
            block.mark_inactive()
    for topic in provisioning["topics"].children() if provisioning["enabled"].is_on() else ():
        factor = topic["replicationFactor"] or provisioning["replicationFactor"]
        own = factor.entry(FACTOR) or [Entry(FACTOR, "1", file=f"{DEFAULT_OF} the chart")]
        sections.append(_topic(own, topic["config"].mapping()))
        sections[-1].homes["default_replication_factor"] = factor.own_place()
        for entry in sections[-1].entries[1:]:
            if entry.key in TOPIC_KEYS:
                sections[-1].homes[TOPIC_KEYS[entry.key]] = topic["config"].place("mapping")
    return sections
