"""Read Kafka's topics, the output of its tools, Strimzi's resources and Bitnami's chart.

The defaults come from Strimzi 1.2 (KafkaCluster.java and KafkaTopicSpec.java) and from Bitnami's
chart kafka 32.4 (values.yaml and the ConfigMap of its controllers).

Each topic is a section of its own with the role `topic`. Its replication factor has the key of the
brokers' default, because the simulated topic is created with that setting.
"""

from __future__ import annotations

import re

from capray.configs.entries import Entry, Section
from capray.configs.parsing.bitnami import chart_section, read_role_block
from capray.configs.parsing.line_files import parse_properties
from capray.configs.parsing.yaml_cursor import Cursor

FACTOR = "default.replication.factor"
TOPIC_KEYS = {  # The keys that a topic can override, with their settings.
    FACTOR: "default_replication_factor",
    "min.insync.replicas": "min_insync_replicas",
    "unclean.leader.election.enable": "unclean_leader_election_enable",
}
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
            partial = ["keys without a dynamic value have Kafka's defaults"] * (scope != "All")
            sections.append(Section(entries, deciding=partial))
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
    entries = kafka["config"].mapping()
    mode = resource["metadata.annotations"].child("strimzi.io/kraft").text
    if resource["spec.zookeeper.replicas"].count(0) and mode != "enabled":
        entries += resource["spec.zookeeper"].entry("zookeeper.connect", "managed")
    count, image = kafka["replicas"].count(0), f"kafka:{kafka['version'].text}"
    section = Section(entries, nodes=count, image=image, kind="strimzi")
    section.cluster = _strimzi_cluster(resource)
    section.homes["server.properties"] = kafka["config"].place("mapping")
    return [_storage(section, kafka)]


def read_strimzi_pool(resource: Cursor) -> list[Section]:
    """Read a `KafkaNodePool`."""
    spec = resource["spec"]
    role = ",".join(item.text for item in spec["roles"].children())
    section = Section(nodes=spec["replicas"].count(0), role=role, kind="pool")
    section.cluster = _strimzi_cluster(resource)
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


def _chart_entries(block: Cursor) -> list[Entry]:
    keys = ("config", "extraConfig", "extraConfigYaml", "overrideConfiguration")
    return [
        entry
        for value in map(block.child, keys)
        for entry in (value.lines(parse_properties) if value.text else value.mapping())
    ]


def read_bitnami_chart(values: Cursor) -> list[Section]:
    """Read the values of Bitnami's chart, whose controllers are brokers too by default."""
    controller, provisioning = values["controller"], values["provisioning"]
    entries = _chart_entries(values)
    if values["zookeeper.enabled"].is_on() or values["externalZookeeper.servers"]:
        entries.append(Entry("zookeeper.connect", "managed"))
    shared = chart_section(values, "kafka 32.4", entries, 0, tag="4.0.0")
    # The chart took `extraConfig` until version 31, and takes `overrideConfiguration` since.
    is_old = values["extraConfig"].tree is not None
    shared.homes["server.properties"] = (
        values["extraConfig"].place("text")
        if is_old
        else values["overrideConfiguration"].place("mapping")
    )
    sections = [shared]
    role = "controller" if controller["controllerOnly"].is_on() else "broker,controller"
    for block, own_role, usual in ((values["broker"], "broker", 0), (controller, role, 3)):
        if count := block["replicaCount"].count(usual):
            section = Section(_chart_entries(block), nodes=count, role=own_role, kind="chart")
            sections.append(read_role_block(section, block))
        else:
            block.mark_inactive()
    for topic in provisioning["topics"].children() if provisioning["enabled"].is_on() else ():
        factor = topic["replicationFactor"] or provisioning["replicationFactor"]
        own = factor.entry(FACTOR) or [Entry(FACTOR, "1", file="default of the chart")]
        sections.append(_topic(own, topic["config"].mapping()))
        sections[-1].homes["default_replication_factor"] = factor.own_place()
        for entry in sections[-1].entries[1:]:
            if entry.key in TOPIC_KEYS:
                sections[-1].homes[TOPIC_KEYS[entry.key]] = topic["config"].place("mapping")
    return sections
