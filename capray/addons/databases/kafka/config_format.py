"""Read the configuration of Kafka's brokers, controllers, topics and producers.

- The topic with the smallest replication factor and the producer with the weakest `acks` are
  simulated. A topic's settings override the brokers' defaults.
- With KRaft, the controllers' files determine `broker.session.timeout.ms`,
  `unclean.leader.election.enable` and, with eligible leader replicas, `min.insync.replicas`.
- Controllers and ZooKeeper servers get their rack from `broker.rack` or from a container name such
  as `zk1-east`. Otherwise they are spread evenly over the racks. To place a tie-breaker at a
  further site, list each node's rack with `--set broker_rack`.
- The images from Apache and Confluent pass on the variables `KAFKA_*`, but not `KAFKA_CFG_*`, which
  belong to Bitnami's image. A JVM flag cannot set a key of `server.properties`.
- The image `apache/kafka` reads `/mnt/shared/config/server.properties`. Without that file, it reads
  `/etc/kafka/docker/server.properties` if no variable sets a property. Confluent's image reads
  `/etc/confluent/docker/kafka.properties.template`, and Bitnami's reads the configuration
  directories below `/bitnami` and `/opt/bitnami`.
- Bitnami's chart passes on `config`, plus `extraConfig` (before chart version 32) or
  `overrideConfiguration` (from 32). If the files give no version, capray infers it.
"""

import re
from collections.abc import Sequence
from itertools import compress

from capray.addons.configs.cluster import ASSUMED_NODES, NODES, Draft
from capray.addons.configs.contradictions import check_member_list, require_one_cluster
from capray.addons.configs.effective_keys.jvm_flags import drop_jvm_flags, keys_of_file
from capray.addons.configs.entries import Entry, Section, last_value
from capray.addons.configs.file_formats.line_files import parse_properties
from capray.addons.configs.format import (
    Chart,
    ConfigFormat,
    Image,
    ReadPaths,
)
from capray.addons.configs.premise import COORDINATION, RELEASE
from capray.addons.configs.topology import (
    container_entries,
    count_listed,
    drop_entries,
    has_stated_size,
    image_version,
    keep_largest_cluster,
    keep_weakest,
)
from capray.addons.configs.values import parse_boolean
from capray.addons.databases.kafka import config_deployments as deployments
from capray.addons.databases.kafka.config_deployments import FACTOR, TOPIC_KEYS
from capray.addons.databases.kafka.config_harms import HARMS
from capray.addons.databases.kafka.config_premises import ELIGIBLE_LEADERS, PREMISES, TOPICS
from capray.addons.databases.kafka.config_zookeeper import (
    CONNECT,
    count_zookeeper_servers,
    zookeeper_racks,
)
from capray.common.theme import format_count
from capray.errors import InputError
from capray.policies.kafka.config_keys import FILES

_MIN_IN_SYNC, _UNCLEAN = "min.insync.replicas", "unclean.leader.election.enable"
_VOTERS = "controller.quorum.voters"
_BROKER_KEYS = ("process.roles", "zookeeper.connect", "listeners", "advertised.listeners")
_DERIVED_IMAGE = re.compile(r"kafka-(?!native|broker|server|kraft|\d)[\w.-]+(?::[^/]*)?$")
_PRODUCER_SETTINGS = ("acks", "linger", "request_timeout", "retry_backoff", "metadata_max_age")
# The controllers take these from their own files (ControllerServer.scala).
_CONTROLLER_SETTINGS = (
    *("broker_session_timeout", "unclean_leader_election_enable"),
    *("controller_quorum_election_timeout", "controller_quorum_fetch_timeout"),
    "leader_imbalance_check_interval",
    *("controller_quorum_election_backoff_max", "controller_quorum_request_timeout"),
)


def _controller_settings(draft: Draft) -> tuple[str, ...]:
    """Return the settings that KRaft's controllers decide.

    With eligible leader replicas, the active controller's min.insync.replicas becomes the
    cluster's, which overrides the brokers' files (the manual's page on that feature).
    """
    given = parse_boolean(draft.overrides.get("eligible_leader_replicas", ""))
    if given is False or (given is None and _predates_eligible_leaders(draft)):
        return _CONTROLLER_SETTINGS
    return (*_CONTROLLER_SETTINGS, "min_insync_replicas")


def _is_confluent(draft: Draft) -> bool:
    """Return whether the image has the version numbers of Confluent Platform."""
    return draft.has_image("cp-") or draft.has_image("confluent-local")


def _predates_eligible_leaders(draft: Draft) -> bool:
    """Return whether the release or the metadata version comes before eligible leader replicas.

    New clusters have the feature from Kafka 4.1, which Confluent numbers 8.1. It needs the metadata
    version 4.0-IV1 (EligibleLeaderReplicasVersion.java), and an upgrade does not enable it.
    """
    if re.match(r"3\.|4\.0-IV0", draft.value(deployments.METADATA_VERSION)):
        return True
    version = image_version(draft)
    return len(version) > 1 and version < ((8, 1) if _is_confluent(draft) else (4, 1))


def _uses(draft: Draft, sections: Sequence[Section], setting: str) -> bool:
    """Return whether a server has the role, broker or controller, that acts on a setting."""
    last = sections[-1]
    roles = last_value([entry for one in sections for entry in one.entries], "process.roles")
    roles = roles.lower() or (last.role if last.kind in ("pool", "chart") else "")
    # The chart's roles say nothing if the values select ZooKeeper.
    if not roles or "$" in roles or (last.kind == "chart" and draft.value("zookeeper.connect")):
        return True
    return ("controller" if setting in _controller_settings(draft) else "broker") in roles


def prepare_kafka(draft: Draft) -> None:
    """Keep the weakest topic and the weakest producer, and let the topic override the brokers."""
    drop_jvm_flags(draft, keys_of_file("kafka", "server.properties"), "server.properties")
    if draft.has_kind("pool"):
        for section in draft.sections:
            section.nodes = 0 if section.kind == "strimzi" else section.nodes
        if all(section.stop_keys for section in draft.sections if section.kind == "pool"):
            for section in draft.sections:  # A pool's template replaces that of its cluster.
                section.stop_keys = [] if section.kind == "strimzi" else section.stop_keys
    _drop_tools(draft)
    containers = [section for section in draft.servers if section.kind == "container"]
    if any(draft.value(*_BROKER_KEYS, section=section) for section in containers):
        for section in containers:  # Kafka's images also run the scripts that set up a cluster.
            has_command = section.role.partition("|")[2].strip()
            if has_command and not draft.value(*_BROKER_KEYS, section=section):
                section.nodes = 0
    for section in containers:  # A key that the brokers lack must not go to a controller.
        if draft.value("process.roles", section=section) == "controller":
            home = section.homes.pop("server.properties", None)
            section.homes = dict.fromkeys(_controller_settings(draft), home) if home else {}
    keep_largest_cluster(draft)
    for section in draft.sections:  # librdkafka has a second name for acks.
        section.entries = [
            entry._replace(key="acks") if entry.key == "request.required.acks" else entry
            for entry in section.entries
        ]
    keep_weakest(draft, "acks", ("0", "1", "-1", "all"))
    if topics := [section for section in draft.sections if section.role == "topic"]:
        _keep_weakest_topic(draft, topics)


def _count(text: str) -> int:
    """Return a number of replicas, with Kafka's default for no value and 0 for a placeholder."""
    if not text:
        return 1
    return int(text[:9]) if text.isdecimal() else 0


def _keep_weakest_topic(draft: Draft, topics: Sequence[Section]) -> None:
    """Let the weakest topic override the brokers, and note the topics that a fix must reach."""
    draft.sections = [section for section in draft.sections if section.role != "topic"]

    def strength(topic: Section) -> tuple[int, bool, int]:
        factor, in_sync, unclean = (
            draft.value(key, section=topic) or draft.value(key)
            for key in (FACTOR, _MIN_IN_SYNC, _UNCLEAN)
        )
        return _count(factor), not parse_boolean(unclean), _count(in_sync)

    strengths = [strength(topic) for topic in topics]
    least = min(strengths)
    weakest = topics[strengths.index(least)]
    for number, key in ((1, _UNCLEAN), (2, _MIN_IN_SYNC)):
        if least[0] > 1 and any(other[number] < least[number] for other in strengths):
            reason = f"a topic with more replicas than the simulated one has a weaker {key}"
            draft.report(key, reason=reason)
    for setting, is_weak in {
        "default_replication_factor": [one[0] < 3 or one[0] == least[0] for one in strengths],
        "unclean_leader_election_enable": [one[1] == least[1] for one in strengths],
        "min_insync_replicas": [one[2] == least[2] for one in strengths],
    }.items():
        homes = [topic.homes.get(setting) for topic in compress(topics, is_weak)]
        if setting in weakest.homes or any(
            setting == TOPIC_KEYS.get(e.key) for e in weakest.entries
        ):
            draft.peers[setting] = list({repr(home): home for home in homes if home}.values())
            draft.placed_elsewhere.add(setting)
    own = {entry.names[0] for entry in weakest.entries}
    drop_entries(draft.sections, lambda entry: entry.names[1] in own)
    draft.sections.append(weakest)
    if len(topics) > 1:
        draft.notes.append("The topic with the smallest replication factor is simulated.")


def _drop_tools(draft: Draft) -> None:
    """Drop the containers that have only a word of their image's name in common with a broker.

    Kafka has more consoles than a list could name, whereas a broker needs some configuration.
    """
    draft.sections = [
        section
        for section in draft.sections
        if not (section.is_guessed and _DERIVED_IMAGE.search(section.image))
        or section.unread
        or draft.value(*_BROKER_KEYS, section=section)
    ]
    if not draft.sections:
        raise InputError("config: no container in the files is configured as a Kafka broker")


def complete_kafka(draft: Draft) -> None:
    """Place the brokers on the first nodes, and dedicated controllers after them."""
    roles = sorted(_roles(draft), key=lambda role: "broker" not in role)
    controllers = [node for node, role in enumerate(roles) if "controller" in role]
    brokers = [node for node, role in enumerate(roles) if "broker" in role]
    lists = (draft.value(_VOTERS, section=section) for section in draft.sections)
    require_one_cluster((re.findall(r"@([^,\s]+)", text) for text in lists), _VOTERS)
    voters = count_listed(draft.value(_VOTERS))
    check_member_list(draft, len(controllers), voters, _VOTERS, COORDINATION)
    if has_stated_size(draft):
        draft.settle(COORDINATION)
    fits = draft.set_nodes(len(brokers))
    keepers = 0 if controllers else count_zookeeper_servers(draft, draft.nodes)
    combined = [node for node in controllers if node in brokers]
    if not (controllers or keepers) or (combined and not fits) or voters > len(controllers):
        draft.guess(COORDINATION)
    if not fits:  # The quorum keeps its size, whatever the number of brokers.
        combined = list(range(min(len(combined), draft.nodes)))
    dedicated = keepers or len(controllers) - len(combined)
    noun = "ZooKeeper server" if keepers else "controller"
    _place_controllers(draft, [*combined, *range(draft.nodes, draft.nodes + dedicated)], noun)
    _read_racks(draft, len(brokers) if fits else 0)
    _apply_version(draft, has_zookeeper=bool(keepers or draft.value(CONNECT)))
    if not draft.is_set("default_replication_factor"):
        draft.settings["default_replication_factor"] = 1  # This is Kafka's own default.
    elif not any(section.role == "topic" for section in draft.sections):
        draft.guess(TOPICS, "they use the brokers' defaults")
    _check_old_minimum_isr(draft)
    for section in draft.sections:
        acks = draft.value("acks", section=section)
        is_idempotent = parse_boolean(draft.value("enable.idempotence", section=section))
        if (
            acks in ("0", "1")
            and is_idempotent
            and draft.overridden.isdisjoint(("acks", "enable_idempotence"))
        ):
            raise InputError(
                f"config: acks={acks} is not accepted with enable.idempotence=true, because Kafka's "
                "producer refuses to start with both"
            )


def _roles(draft: Draft) -> list[str]:
    """Return the roles of each node, or an empty list if the files do not give the nodes."""

    files = [section for section in draft.sections if section.kind == "file"]
    in_files = {draft.value("process.roles", section=file).lower() for file in files} - {""}
    common = min(in_files) if len(in_files) == 1 else ""  # Every container may use these files.

    def roles_of(section: Section) -> str:
        own = container_entries(draft, section)
        roles = last_value(own, "process.roles").lower()
        roles = roles or (section.role if section.kind != "container" else common)
        return roles if "controller" in roles else "broker"

    roles = list(map(roles_of, draft.servers))
    if not roles:  # Several server.properties files describe one node each.
        by_id = {draft.value("node.id", "broker.id", section=file): file for file in draft.sections}
        roles = [roles_of(section) for number, section in by_id.items() if number]
        roles = roles if len(roles) > 1 else []
    voters = count_listed(draft.value(_VOTERS, "controller.quorum.bootstrap.servers"))
    own_role = draft.value("process.roles").lower()
    described = draft.value("described.brokers")
    if not roles and voters and own_role in ("broker", "controller"):
        roles = ["broker"] * (draft.nodes or ASSUMED_NODES) + ["controller"] * voters
        draft.guess(NODES)
    elif len(roles) < voters and all("controller" in role for role in roles):
        roles = ["broker,controller"] * voters
    elif roles and voters and not any("controller" in role for role in roles):
        roles += ["controller"] * voters
    elif not roles and described.isdecimal() and 1 < int(described) < 100:
        roles = ["broker"] * int(described)
        draft.guess(NODES, "every broker holds a replica of a described topic")
    return roles


def _list_racks(draft: Draft) -> tuple[list[str], list[str]]:
    """Return the broker.rack, or "", of each broker and of each dedicated controller."""
    files = {draft.value("node.id", "broker.id", section=file): file for file in draft.sections}
    of_brokers: list[str] = []
    of_controllers: list[str] = []
    for server in draft.servers or [file for number, file in files.items() if number]:
        own = container_entries(draft, server)
        role = last_value(own, "process.roles").lower() or server.role
        racks = of_controllers if role == "controller" else of_brokers
        racks.append(last_value(own, "broker.rack"))
    return of_brokers, of_controllers


def _read_racks(draft: Draft, brokers: int) -> None:
    """Apply broker.rack if the files name different racks for all `brokers`.

    Otherwise decide whether a scenario's zones stand for racks that the files do not list.
    """
    racks, of_controllers = _list_racks(draft)
    entry = draft.entry("broker.rack")
    follows_zones = bool(draft.value(deployments.RACK_IS_ZONE))
    if draft.is_set("broker_rack"):
        return
    if entry and len(set(racks)) > 1:
        if len(racks) == brokers and all(map(_is_rack_name, racks)):
            racks += _controller_racks(draft, racks, of_controllers)
            distinct = list(dict.fromkeys(racks))  # No text of the files may reach the output.
            numbered = [f"rack{distinct.index(rack)}" for rack in racks]
            draft.apply("broker_rack", numbered, entry, "broker.rack")
            draft.not_modelled = [k for k in draft.not_modelled if not k.startswith("broker.rack")]
        else:
            draft.report("broker.rack", reason="the files do not give the rack of every broker")
    elif follows_zones or (entry and (len(racks) < 2 or "$" in entry.value)):
        draft.notes.append(
            "Each broker's rack is taken to be its zone. The files do not list the zones, so the "
            "racks apply only with --zones."
        )
    else:
        draft.lacks_racks = not draft.is_set("zones_as_racks")


def _is_rack_name(text: str) -> bool:
    return bool(text) and "$" not in text


def _controller_racks(draft: Draft, of_brokers: list[str], given: list[str]) -> list[str]:
    """Return the rack of each controller that is not a broker.

    These racks decide whether the loss of one rack costs the controllers their quorum. `given` has
    the racks in the controllers' own files, and is used if it is complete. Otherwise the racks come
    from the names of the ZooKeeper servers, or are taken in turn from the brokers' (`of_brokers`).
    """
    nodes = range(len(of_brokers), draft.nodes - len(draft.external_nodes))
    if len(given) == len(nodes) and all(map(_is_rack_name, given)):
        return given
    if nodes and len(named := zookeeper_racks(draft, of_brokers)) == len(nodes):
        draft.guess(COORDINATION, "each ZooKeeper server runs at the site in its name")
        return named
    draft.guess(COORDINATION, "they are spread evenly over the brokers' racks (see broker_rack)")
    distinct = list(dict.fromkeys(of_brokers))
    return [distinct[node % len(distinct)] for node in nodes]


def _place_controllers(draft: Draft, nodes: Sequence[int], noun: str) -> None:
    """Run the controllers, which `noun` names, on `nodes` or on the nodes that the user gives."""
    brokers = list(range(draft.nodes))
    controllers = draft.add_coordinators("controllers", nodes)
    if not controllers and len(brokers) == 2:  # A quorum of two would survive no failure.
        controllers = [draft.add_external_node()]
    if controllers and controllers != brokers:
        draft.settings |= {"brokers": brokers, "controllers": controllers}
    if draft.coordinators:
        counts = format_count(len(brokers), "broker"), format_count(len(controllers), noun)
        draft.composition = " and ".join(counts)


def _apply_version(draft: Draft, has_zookeeper: bool) -> None:
    """Apply the defaults of older versions, and of clusters with ZooKeeper."""
    version = draft.version
    if has_zookeeper or _predates_eligible_leaders(draft):
        draft.settle(ELIGIBLE_LEADERS)
        note = "This version of Kafka has no eligible leader replicas by default."
        draft.assume(note, eligible_leader_replicas=False)
    if has_zookeeper:
        session = draft.value("zookeeper.session.timeout.ms")
        # The upgrade notes of Kafka 2.5 raise the defaults of the session and of the lag time.
        is_old = len(version) > 1 and version < ((5, 5) if _is_confluent(draft) else (2, 5))
        if is_old:
            draft.assume(
                "Before Kafka 2.5, followers may lag for 10 s.", replica_lag_time_max="10s"
            )
        usual = 6 if is_old else 18
        timeout = f"{int(session)}ms" if session.isdecimal() and len(session) < 10 else f"{usual}s"
        note = f"A broker's session lasts as long as its ZooKeeper session, by default {usual} s."
        draft.assume(note, broker_session_timeout=timeout)
        draft.fixed += ["broker_session_timeout", "broker_heartbeat_interval"]
        draft.nearest = (
            "Kafka with ZooKeeper is simulated as Kafka with KRaft controllers, which keep the "
            "sessions and elect the leaders in ZooKeeper's place"
        )


def _check_old_minimum_isr(draft: Draft) -> None:
    """Keep the release open if min.insync.replicas may have another effect, as before Kafka 3.7.

    That version capped the minimum at the replication factor (effectiveMinIsr), and stopped the
    high watermark while the ISR is below the minimum (maybeIncrementLeaderHW in Partition.scala).
    """
    given = {**draft.settings, **draft.overrides}
    try:
        minimum = int(given.get("min_insync_replicas", 1))
        factor = int(given["default_replication_factor"])
    except KeyError, ValueError:  # The scenario's validation reports a malformed --set.
        return
    is_old = draft.is_older_than(7 if _is_confluent(draft) else 3, 7)
    if str(given.get("acks")) in ("0", "1"):
        if is_old and min(minimum, factor) > 1:
            clause = "consumers wait while the ISR is below min.insync.replicas, as since Kafka 3.7"
            draft.guess(RELEASE, clause)
    elif minimum > factor and (is_old or not draft.version):
        clause = (
            "writes with acks=all succeed although min.insync.replicas exceeds the replication "
            "factor, whereas Kafka before 3.7 rejects them all"
        )
        draft.guess(RELEASE, clause)


def kafka_ignores(entry: Entry, section: Section, setting: str) -> str:
    """Return why a producer's key is ignored in a broker's configuration, or "" for other keys."""
    if setting not in _PRODUCER_SETTINGS:
        return ""
    broker_keys = {"processroles", "brokerid", "nodeid", "logdirs"}
    is_broker = section.nodes or section.kind in ("strimzi", "bitnami", "running")
    is_broker = is_broker or any(broker_keys & {*other.names} for other in section.entries)
    return "a broker's configuration does not apply to producers" if is_broker else ""


def _variable_pattern(prefix: str) -> str:
    """Return a pattern for the variables of the modelled keys in an image with this prefix.

    The images turn each `_` into a dot, so KAFKA_MIN_IN_SYNC_REPLICAS sets no key of Kafka's.
    """
    lines = [line for file in FILES.values() for line in file.values()]
    templates = [line if isinstance(line, str) else line.template for line in lines]
    keys = [*_DERIVED_KEYS, *(template.partition("=")[0] for template in templates)]
    return f"{prefix}(?i:{'|'.join(keys).replace('.', '[._]')})"


_DERIVED_KEYS = ("broker.rack", "zookeeper.session.timeout.ms")
_HARMLESS = {
    **dict.fromkeys(("zookeeper.connect", "offsets.topic.replication.factor", "broker.rack")),
    **dict.fromkeys(("transaction.state.log.min.isr", "log.flush.interval.messages")),
    "log.flush.interval.ms": None,  # Flushing more often than the model does loses no more writes.
    "retries": "2147483647",
    "auto.leader.rebalance.enable": "true",
}
FORMAT = ConfigFormat(
    names=r"kafka|^cp-server$|^confluent-local$|^(?:server|broker|controller|producer)[\w.-]*\.properties",
    priority=80,
    server_keys=r"(?:process_roles|broker_id|advertised_listeners|quorum_voters|log_dirs|^acks)$",
    prefixes=r"kafka(?:_cfg)?",
    client_keys=r"\bkafka\.(?:producer\.(?:properties\.)?|(?=(?:properties\.)?acks$)(?:properties\.)?)(.+)",
    publishers="apache|confluentinc|wurstmeister|strimzi",
    clients=r"kafka-topics|kafka-console-\w+|cub",
    tools=r"kafdrop|ksql|kafkacat|kafka-?magic|mirror",
    other_files=r"log4j|jaas|jmx|client|connect",
    not_modelled={**HARMS, **_HARMLESS, "confluent.log.placement.constraints": None},
    harmless=" ".join(_HARMLESS),
    affects_outages=("retries",),
    data_paths="log.dir log.dirs metadata.log.dir",
    known_keys="""listeners advertised.listeners listener.security.protocol.map log.dirs log.dir
        inter.broker.listener.name controller.listener.names num.partitions num.network.threads
        num.io.threads num.recovery.threads.per.data.dir socket.send.buffer.bytes message.max.bytes
        socket.receive.buffer.bytes socket.request.max.bytes log.retention.hours log.segment.bytes
        log.retention.check.interval.ms retention.ms segment.bytes cleanup.policy compression.type
        transaction.state.log.replication.factor group.initial.rebalance.delay.ms bootstrap.servers
        auto.create.topics.enable delete.topic.enable zookeeper.connection.timeout.ms batch.size
        inter.broker.protocol.version sasl.jaas.config sasl.mechanism security.protocol
        key.serializer value.serializer""",
    manages=("zookeeper",),
    refused={"redpanda": "Redpanda"},
    parse=parse_properties,
    parse_output=deployments.parse_descriptions,
    find_in_code=deployments.find_topics,
    resources={
        "kafka.strimzi.io/Kafka": deployments.read_strimzi_kafka,
        "kafka.strimzi.io/KafkaNodePool": deployments.read_strimzi_pool,
        "kafka.strimzi.io/KafkaTopic": deployments.read_strimzi_topic,
    },
    companions=r"strimzi\.io/kafka(?:user|connect|mirrormaker|bridge|rebalance)",
    charts=(
        Chart(
            "kafka",
            "Bitnami",
            deployments.read_bitnami_chart,
            (
                "controller.replicaCount",
                "broker.replicaCount",
                "controller.controllerOnly",
                "listeners.client",
                "provisioning",
                "controller.persistence",
            ),
            ("controller.replicaCount", "broker.replicaCount", "zookeeper.replicaCount"),
        ),
    ),
    container_homes=(
        ("bitnami", "server.properties", "KAFKA_CFG_"),
        ("apache|cp-|confluentinc|wurstmeister", "server.properties", "KAFKA_"),
    ),
    dump="`kafka-configs --describe --all` and `kafka-topics --describe`",
    server_files=("server.properties",),
    identity=("node.id", "broker.id"),
    uses=_uses,
    prepare=prepare_kafka,
    ignores=kafka_ignores,
    images=(  # See libkafka.sh of Bitnami's image, and KafkaDockerWrapper of Apache's.
        Image(
            "bitnami",
            _variable_pattern("KAFKA_CFG_") + "|KAFKA_DEFAULT_REPLICATION_FACTOR",
            own_file=r"(?:/opt)?/bitnami/kafka/config/server\.properties",
        ),
        Image("apache|cp-|confluentinc|wurstmeister", _variable_pattern("KAFKA_")),
        Image("", is_complete=False),
    ),
    derived_keys=_DERIVED_KEYS,
    complete=complete_kafka,
    premises=PREMISES,
    sizes=("spec.kafka.replicas", "spec.replicas"),
    fold_key=str,
    read_paths=(  # Apache's and Confluent's images overwrite the file with which they start Kafka.
        # See prepareServerConfigs in KafkaDockerWrapper, which uses the default file only if
        # neither the mounted file nor a variable sets a property.
        ReadPaths("apache/kafka", r"/mnt/shared/config/server\.properties"),
        ReadPaths(
            "apache/kafka",
            r"/etc/kafka/docker/server\.properties",
            r"/mnt/shared/config|\bKAFKA_(?!\w*(?:OPTS\b|LOG4J)|VERSION\b|JMX_HOSTNAME\b)",
        ),
        # The script `configure` renders this template.
        ReadPaths("confluentinc/cp-", r"/etc/confluent/docker/kafka\.properties\.template"),
        # See KAFKA_CONF_FILE and KAFKA_MOUNTED_CONF_DIR in kafka-env.sh.
        ReadPaths("bitnami", r"(?:/opt)?/bitnami/kafka/config/server\.properties"),
    ),
)
