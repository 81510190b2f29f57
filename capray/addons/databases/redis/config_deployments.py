"""Read the resources of the Kubernetes operators for Redis, and the values of its charts.

The defaults come from these sources:

- Spotahome's operator 1.3 (defaults.go and generator.go).
- Opstree's operator 0.26 (common_types.go, redis-replication.go and the agent's config.go).
- Bitnami's charts redis 23.1 and valkey 4.0, and DandyDeveloper's chart redis-ha 4.39.
"""

import re

from capray.addons.configs.entries import Section, defaults
from capray.addons.configs.file_formats.bitnami import FLAGS, GRACE, chart_section
from capray.addons.configs.file_formats.stop_keys import (
    CHART_HOOK,
    OPERATOR_HOOK,
    POD_GRACE,
    read_nonzero_pod_stop,
    read_pod_stop,
)
from capray.addons.configs.file_formats.yaml_cursor import Cursor
from capray.addons.configs.file_formats.yaml_files import as_text, scalars
from capray.addons.databases.redis.config_syntax import parse_directives

_DOWN_AFTER, _TIMEOUT, _SYNCS = "down-after-milliseconds", "failover-timeout", "parallel-syncs"
_FIELDS = {  # The name of a field in charts and resources, with Sentinel's key and the setting.
    "quorum": ("quorum", "quorum"),
    "downAfterMilliseconds": (_DOWN_AFTER, "down_after"),
    "failoverTimeout": (_TIMEOUT, "failover_timeout"),
    "parallelSyncs": (_SYNCS, "parallel_syncs"),
}


def _sentinels(block: Cursor, count: int, owner: str, preset: dict[str, int]) -> Section:
    """Return the section of Sentinels whose settings are the fields of `block`."""
    section = Section(defaults(owner, preset), nodes=count, role="sentinel", kind="operator")
    for field, (key, setting) in _FIELDS.items():
        section.entries += block[field].entry(key)
        section.homes[setting] = block[field].own_place()
    return section


def read_spotahome(resource: Cursor) -> list[Section]:
    """Read a `RedisFailover` of Spotahome's operator."""
    spec, name = resource["spec"], f"spotahome {resource['metadata.name'].text}"
    count = spec["sentinel.replicas"].count(0) or 3
    preset = {"quorum": count // 2 + 1, _DOWN_AFTER: 1000, _TIMEOUT: 3000, _SYNCS: 2}
    custom, own = spec["sentinel.customConfig"], spec["redis.customConfig"]
    if not custom:  # The operator's own lines apply only in the absence of the user's lines.
        preset |= {_DOWN_AFTER: 5000, _TIMEOUT: 10_000}
    entries = [*defaults("the operator", preset), *custom.lines(parse_directives)]
    servers = Section(own.lines(parse_directives), nodes=spec["redis.replicas"].count(0) or 3)
    servers.kind, servers.cluster = "operator", name
    servers.homes["redis.conf"] = own.place("list")
    servers.notes.append("The defaults are those of Spotahome's operator 1.3.")
    # See operator/redisfailover/service/generator.go.
    read_nonzero_pod_stop(servers, spec["redis.terminationGracePeriod"])
    servers.stop_keys.append(OPERATOR_HOOK)
    if not spec["redis.storage.persistentVolumeClaim"]:
        servers.unsafe.append("emptyDir")
    servers.refused = "a bootstrapping RedisFailover" if spec["bootstrapNode"] else ""
    sentinels = Section(entries, nodes=count, role="sentinel", kind="operator", cluster=name)
    sentinels.homes["sentinel.conf"] = custom.place("list")
    return [servers, sentinels]


def read_opstree_servers(resource: Cursor) -> list[Section]:
    """Read a `RedisReplication` or a single `Redis` of Opstree's operator."""
    spec, name = resource["spec"], f"opstree {resource['metadata.name'].text}"
    dynamic = spec["redisConfig.dynamicConfig"]
    preset = {"appendonly": "yes"} if spec["storage.volumeClaimTemplate"] else {}
    entries = [*defaults("the operator", preset), *dynamic.lines(parse_directives)]
    servers = Section(entries, nodes=spec["clusterSize"].count(1), kind="opstree", cluster=name)
    servers.homes["redis.conf"] = dynamic.place("list")
    servers.notes.append("The defaults are those of Opstree's operator 0.26.")
    if spec["redisConfig.additionalRedisConfig"]:
        servers.unread.append("additionalRedisConfig")
    count = spec["sentinel.size"].count(0)
    read_pod_stop(servers, spec[GRACE])
    if count:
        servers.stop_keys.append(OPERATOR_HOOK)
    if not spec["storage.volumeClaimTemplate"]:
        servers.unsafe.append("ephemeral")
    return [servers, *([_opstree_sentinels(spec["sentinel"], count, name)] if count else [])]


def read_opstree_sentinels(resource: Cursor) -> list[Section]:
    """Read a `RedisSentinel` of Opstree's operator."""
    block = resource["spec.redisSentinelConfig"]
    name = f"opstree {block['redisReplicationName'].text}"
    return [_opstree_sentinels(block, resource["spec.clusterSize"].count(3), name)]


def _opstree_sentinels(block: Cursor, count: int, cluster: str) -> Section:
    section = _sentinels(block, count, "the operator", {_DOWN_AFTER: 5000, _TIMEOUT: 10_000})
    section.cluster = cluster
    if block["additionalSentinelConfig"]:
        section.unread.append("additionalSentinelConfig")
    return section


def read_bitnami_chart(values: Cursor) -> list[Section]:
    """Read the values of Bitnami's chart for Redis or Valkey."""
    names = f"{values['image.repository'].text} {values.key} {values.loader.name}"
    is_valkey = bool(values["primary"]) or "valkey" in names
    primary, replica, sentinel = (
        values["primary" if is_valkey else "master"],
        values["replica"],
        values["sentinel"],
    )
    is_replicated = values["architecture"].text != "standalone"
    has_sentinel = is_replicated and sentinel["enabled"].is_on()
    replicas = replica["replicaCount"].count(3) if is_replicated else 0
    common = values["commonConfiguration"]
    # With Sentinel, every pod takes the replicas' values, and there is no separate primary.
    block = replica if has_sentinel else primary
    entries = defaults("the chart", {"appendonly": "yes"}) if common.tree is None else []
    entries += [*common.lines(parse_directives), *block["configuration"].lines(parse_directives)]
    disabled = block["disableCommands"]
    entries += disabled.entry("disableCommands", " ".join(scalars(disabled.tree)))
    chart = "valkey 4.0" if is_valkey else "redis 23.1"
    count = replicas if has_sentinel else replicas + 1
    # The chart's own scripts start the servers, so the image's variables do not reach them.
    servers = chart_section(values, chart, entries, count, block, renders=(FLAGS,))
    read_pod_stop(servers, (sentinel if has_sentinel else primary)[GRACE])
    servers.homes["redis.conf"] = block["configuration"].place("text")
    servers.image = servers.image.replace("chart", "valkey" if is_valkey else "chart", 1)
    if has_sentinel:
        primary.mark_inactive()
    elif not replicas:
        replica.mark_inactive()
    if not has_sentinel:
        sentinel.mark_inactive()
        return [servers]
    sentinels = _sentinels(sentinel, replicas, "the chart", {_DOWN_AFTER: 60_000})
    sentinels.entries += sentinel["configuration"].lines(parse_directives)
    if replica["lifecycleHooks"] or sentinel["lifecycleHooks"]:  # They replace the chart's hooks.
        servers.stop_keys.append(("lifecycleHooks", ""))
    else:
        _apply_bitnami_hook(servers, sentinel, "valkey" if is_valkey else "redis")
    return [servers, sentinels]


def _apply_bitnami_hook(servers: Section, sentinel: Cursor, product: str) -> None:
    """Simulate prestop-redis.sh, which waits for its failover until 10 s before SIGKILL."""
    grace = sentinel[GRACE].text or POD_GRACE.removesuffix("s")
    if not re.fullmatch("[0-9]{1,9}", grace):
        servers.stop_keys.append(CHART_HOOK)
        return
    waits = sentinel[f"{product}ShutdownWaitFailover"].is_on(True)
    wait_s = max(0, int(grace) - 10) if waits else 0
    servers.implied_settings = {
        "stop_hook": "pause-and-failover",
        "stop_hook_timeout": f"{wait_s}s",
    }
    servers.notes.append("The chart's preStop hook pauses writes and forces a failover.")


def _apply_ha_hook(servers: Section, values: Cursor) -> None:
    """Simulate trigger-failover-if-master.sh, unless the values replace or remove that hook."""
    lifecycle = values["redis.lifecycle"]
    hook = lifecycle["preStop"]
    is_default = hook.tree is None and lifecycle.tree != ""  # Helm removes a value that is null.
    if not (is_default or "trigger-failover-if-master.sh" in as_text(hook.tree)):
        return
    outlives = bool(values["sentinel.lifecycle.preStop"])
    servers.implied_settings = {"stop_hook": "failover", "sentinel_outlives_hook": outlives}
    servers.notes.append("The chart's preStop hook requests a failover without pausing writes.")
    if not outlives:  # If the Sentinel is slow to exit, the failover happens and loses writes.
        servers.stop_keys.append(("the race between the preStop hook and its Sentinel's exit", ""))


def read_ha_chart(values: Cursor) -> list[Section]:
    """Read the values of DandyDeveloper's chart redis-ha, in which each pod runs a Sentinel."""
    count, sections = values["replicas"].count(3), []
    presets = {
        "redis": {"min-replicas-to-write": 1, "min-replicas-max-lag": 5},
        "sentinel": {_DOWN_AFTER: 10_000, _SYNCS: 5},
    }
    for role, preset in presets.items():
        block = values[role]
        entries = [*defaults("the chart", preset), *block["quorum"].entry("quorum")]
        entries += block["config"].mapping()
        home = block["config"].place("mapping")
        if custom := block["customConfig"]:  # It replaces the whole file.
            block["config"].mark_inactive()
            block["quorum"].mark_inactive()
            entries, home = custom.lines(parse_directives), custom.place("text")
        homes = {f"{role}.conf": home}
        sections.append(Section(entries, nodes=count, role=role, kind="chart", homes=homes))
    sections[0].notes.append("The defaults are those of the chart redis-ha 4.39.")
    read_pod_stop(sections[0], values["redis"][GRACE], "60s")
    _apply_ha_hook(sections[0], values)
    if not values["persistentVolume.enabled"].is_on(True):
        sections[0].unsafe.append("persistentVolume.enabled")
    return sections
