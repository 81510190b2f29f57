"""Split Kubernetes resources into sections: workloads, ConfigMaps, releases and custom resources.

A custom resource is read only if a database's format has a reader for its group and kind.
"""

import re
from dataclasses import replace

from capray.addons.configs.entries import Entry, Section, is_secret_key, placed
from capray.addons.configs.file_formats.containers import (
    container_sections,
    is_configuration,
    is_data_directory,
    is_tool,
)
from capray.addons.configs.file_formats.helm import release_sections
from capray.addons.configs.file_formats.stop_keys import (
    read_other_stop_keys,
    read_pod_stop,
    read_stop_keys,
)
from capray.addons.configs.file_formats.texts import (
    client_sections,
    code_sections,
    text_sections,
    yaml_section,
)
from capray.addons.configs.file_formats.volumes import CONFIG_MAPS, pod_mounts, used_keys
from capray.addons.configs.file_formats.yaml_cursor import Cursor
from capray.addons.configs.file_formats.yaml_files import (
    Tree,
    as_mapping,
    as_text,
    looks_like_yaml,
    merge_trees,
)
from capray.addons.configs.products import (
    any_format,
    formats,
    product_by_name,
    product_of_file,
    refused_by_name,
)

_BUILT_IN_GROUP = re.compile(r"|apps|batch|policy|autoscaling|extensions|.*\.k8s\.io")
_RELEASES = ("HelmRelease", "HelmChart", "Application")
_WORD = re.compile(r"[\w.-]{1,100}")
_KUSTOMIZE = "Pass the output of `kustomize build` instead"


def unwrap_lists(document: Cursor) -> list[Cursor]:
    """Return the items of a `List`, as `kubectl get -o yaml` prints it, or else the document."""
    if document["kind"].text.endswith("List") and document["items"]:
        return [item for child in document["items"].children() for item in unwrap_lists(child)]
    return [document]


def merge_resources(resources: list[Cursor]) -> list[Cursor]:
    """Merge the resources of the same kind and name, as Kustomize merges a patch into its base.

    Raises InputError if that needs Kustomize's own rules, as for the lists of a server's pod.
    """
    merged: list[Cursor] = []
    by_name: dict[tuple[str, ...], list[int]] = {}
    for later in resources:
        if later["kind"].text == "Kustomization":
            raise later.loader.refusal("capray does not apply a Kustomization", _KUSTOMIZE)
        group = later["apiVersion"].text.rpartition("/")[0]
        name, namespace = later["metadata.name"].text, later["metadata.namespace"].text
        alike = by_name.setdefault((group, later["kind"].text, name), []) if name else []
        for number in alike:
            base = merged[number]
            if not namespace or base["metadata.namespace"].text in ("", namespace):
                merged[number] = _patched(base, later)
                break
        else:
            alike.append(len(merged))
            merged.append(later)
    return merged


def _patched(base: Cursor, patch: Cursor) -> Cursor:
    if base.tree == patch.tree:
        patch.mark_inactive()
        patch.loader.is_merged = True
        return base
    has_pods = base["spec.template.spec"] and patch["spec.template.spec"]
    is_server = has_pods and any(s.nodes for one in (base, patch) for s in _pods(one, {}))
    if is_server or "$patch" in as_text(patch.tree):
        problem = f"it patches the {_word(patch['kind'])} of the same name by Kustomize's rules"
        raise patch.loader.refusal(problem, _KUSTOMIZE)
    base.loader.is_merged = True
    # The lists of an application's pod are merged by name, so its replaced values may still apply.
    replaced = [] if has_pods else patch.loader.inactive
    return replace(patch, tree=merge_trees(base.tree, patch.tree or "", replaced))


def read_resources(resources: list[Cursor]) -> list[tuple[Cursor, list[Section]]]:
    """Return each resource with its sections. The resources of all files are read together,
    because a pod may use a ConfigMap from another file.
    """
    named = [
        replace(r, resource=_word(r["kind"]), name=_word(r["metadata.name"])) for r in resources
    ]
    maps = {one["metadata.name"].text: one for one in named if one.resource == "ConfigMap"}
    return [(one, _sections(one, maps)) for one in named]


def _word(value: Cursor) -> str:
    return value.text if _WORD.fullmatch(value.text) else ""


def _sections(resource: Cursor, maps: dict[str, Cursor]) -> list[Section]:
    group, kind = resource["apiVersion"].text.rpartition("/")[0], resource.resource
    label = f"{group if _WORD.fullmatch(group) else ''}/{kind}"
    # If two products read a resource, the requested one goes first.
    for policy in sorted(formats(), key=lambda policy: policy != resource.loader.policy):
        for known, read in formats()[policy].resources.items():
            if known == label or (not resource["apiVersion"] and known.endswith(label)):
                is_stated = any(_has_value(resource, path) for path in formats()[policy].sizes)
                sections = [
                    replace(section, product=policy, has_stated_size=is_stated)
                    for section in read(resource)
                ]
                read_other_stop_keys(sections, resource["spec"])
                if sections and _has_temporary_storage(resource["spec"]):
                    sections[0].unsafe.append("emptyDir")
                return sections
    if kind in _RELEASES:
        return release_sections(resource)
    if kind == "Secret":  # Only connection strings and statements are found, and no keys.
        values = "\n".join(value.text for value in resource["stringData"].children())
        return code_sections(values, resource.loader.name)
    if _BUILT_IN_GROUP.fullmatch(group):
        return _config_map_sections(resource) if kind == "ConfigMap" else _pods(resource, maps)
    if re.search(any_format("companions"), label.lower()):
        return []
    nearest, refused = refused_by_name(label)
    if refused:
        return [Section(product=nearest, kind="operator", refused=refused)]
    name = f"the custom resource {kind} of {label.partition('/')[0]}"
    return [Section(product=product_by_name(label), kind="unknown", refused=name)]


def _has_value(value: Cursor, path: str) -> bool:
    """Return whether a dotted path leads to a scalar. Below a list, it must do so in every item."""
    if isinstance(value.tree, list):
        return all(_has_value(item, path) for item in value.children())
    key, _, rest = path.partition(".")
    return _has_value(value.child(key), rest) if path else bool(value.text)


def _has_temporary_storage(value: Cursor) -> bool:
    """Return whether an operator's resource puts the data of some servers on an `emptyDir`."""
    if value.key in ("storage", "volumeSpec") and value["emptyDir"].tree is not None:
        return True
    parts = (one for one in value.children() if one["enabled"].text.lower() != "false")
    return any(_has_temporary_storage(one) for one in parts if not is_tool(one.key))


def _pods(workload: Cursor, maps: dict[str, Cursor]) -> list[Section]:
    """Return the sections of all containers in a workload's pods."""
    pod = workload["spec" if workload.resource == "Pod" else "spec.template.spec"]
    sections = []
    containers = [*pod["initContainers"].children(), *pod["containers"].children()]
    used = {key for container in containers for key in used_keys(container, pod, maps)}
    for container in containers:
        is_brief = workload.resource == "Job" or "initContainers" in container.path
        known = [maps[name.text] for name in _variable_sources(container) if name.text in maps]
        inherited = [entry for source in known for entry in source["data"].mapping()]
        count = 0 if is_brief else workload["spec.replicas"]
        main, *others = container_sections(
            container["name"].text, _with_values(container, maps), count, inherited
        )
        if main.nodes:
            _read_server_pod(main, container, pod, maps)
        # A DaemonSet has as many pods as the Kubernetes cluster has machines, which is unknown.
        nodes = 0 if workload.resource == "DaemonSet" else main.nodes
        own = (replace(main, nodes=nodes, used_keys=used), *others)
        sections += [replace(section, pod=str(id(workload.tree))) for section in own]
    return sections


def _variable_sources(container: Cursor) -> list[Cursor]:
    """Return the names of the ConfigMaps whose keys all become variables of a container."""
    return [item["configMapRef.name"] for item in container["envFrom"].children()]


def _read_server_pod(
    server: Section, container: Cursor, pod: Cursor, maps: dict[str, Cursor]
) -> None:
    """Add the pod's way of stopping, its volumes and its missing ConfigMaps to `server`."""
    read_pod_stop(server, pod["terminationGracePeriodSeconds"])
    read_stop_keys(server, *(each["lifecycle"] for each in pod["containers"].children()))
    init_containers = pod["initContainers"].children()
    if init_containers:  # They often copy and edit the server's configuration.
        server.runs_scripts = True
    copied = {mount.source for user in init_containers for mount in pod_mounts(user, pod, maps)}
    server.volumes = [it for it in pod_mounts(container, pod, maps) if it.source not in copied]
    volumes = {volume["name"].text: volume for volume in pod["volumes"].children()}
    mounts = [
        it for user in (container, *init_containers) for it in user["volumeMounts"].children()
    ]
    mounted = [volumes.get(mount["name"].text) for mount in mounts]
    sources = _variable_sources(container)
    for mount, volume in zip(mounts, mounted):
        if volume:
            _inspect_mount(server, mount["mountPath"].text, volume)
            parts = [volume, *volume["projected.sources"].children()]
            sources += [part["configMap.name"] for part in parts]
    if not (server.unsafe or any(map(_is_persistent, mounted))):
        server.unsafe.append("volumeMounts")  # A restart of the container loses its data.
    missing = [source for source in sources if source and source.text not in maps]
    server.unread += [_word(source) or "ConfigMap" for source in missing]


def _with_values(container: Cursor, maps: dict[str, Cursor]) -> Cursor:
    """Return a container whose variables have the values that they take from given ConfigMaps."""
    variables: list[Tree] = []
    for variable in container["env"].children():
        reference = variable["valueFrom.configMapKeyRef"]
        source = maps.get(reference["name"].text)
        if source and (value := source["data"].child(reference["key"].text)):
            reference.mark_inactive()
            value.mark_inactive()
            variables.append({"name": variable["name"].text, "value": value.text})
        else:
            variables.append(variable.tree or "")
    is_list = isinstance(container["env"].tree, list)
    return replace(
        container,
        tree=as_mapping(container.tree) | {"env": variables} if is_list else container.tree,
    )


def _is_persistent(volume: Cursor | None) -> bool:
    """Return whether a volume outlives its pod. One that the pod does not list is a claim."""
    brief = {"emptyDir", "configMap", "secret", "projected", "downwardAPI", "ephemeral"}
    return volume is None or brief.isdisjoint(part.key for part in volume.children())


def _inspect_mount(server: Section, path: str, volume: Cursor) -> None:
    """Record a volume that holds the server's configuration unseen, or its data only briefly."""
    is_hidden = volume["secret"] or volume["hostPath"]
    if is_hidden and is_configuration(path):
        server.unread.append(_word(volume["name"]) or "volumes")
    if volume["emptyDir"].tree is not None and is_data_directory(path):
        server.unsafe.append("emptyDir")


def _config_map_sections(resource: Cursor) -> list[Section]:
    sections: list[Section] = []
    flat: list[Entry] = []
    origin = CONFIG_MAPS / resource["metadata.name"].text
    for value in resource["data"].children():
        name, text, place = value.key, value.text, value.place("text")
        if is_secret_key(name):
            continue
        if "\n" not in text and not re.search(r"\.(?:conf|cnf|cfg|properties|ya?ml)$", name):
            flat += placed([Entry(name, text)], resource["data"].place("mapping"))
            continue
        if name.endswith((".yaml", ".yml")) or (looks_like_yaml(text) and "." not in name):
            entries = value.document()
            own = client_sections(entries) or [yaml_section(name, entries, place)]
        else:
            own = text_sections(name, text, resource.loader, place)
        sections += [replace(section, origin=origin / name) for section in own]
    scripts = "\n".join(entry.value for entry in flat)
    sections += client_sections(flat) or [Section(flat, product_of_file("", flat), kind="file")]
    sections += code_sections(scripts, resource.loader.name)
    return [replace(one, origin=one.origin or origin) for one in sections if one.product]
