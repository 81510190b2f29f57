"""Find where the mounts and the variables of a container come from."""

import os
import re
from collections.abc import Iterator, Mapping
from pathlib import Path, PurePosixPath

from capray.addons.configs.entries import Mount
from capray.addons.configs.file_formats.yaml_cursor import Cursor

CONFIG_MAPS = Path("ConfigMap")  # The roots of `Section.origin`.
INLINE_CONFIGS = Path("configs")


def compose_mounts(service: Cursor, configs: Mapping[str, Cursor]) -> Iterator[Mount]:
    """Yield the mounts of a Compose service. `configs` has the project's entries of that name."""

    def on_host(source: str) -> Path:
        relative = re.sub(r"^\$PWD\b", ".", source)
        return Path(os.path.abspath(service.loader.path.parent / relative))

    for volume in service["volumes"].children():
        source, _, rest = volume.text.partition(":")
        source = source or volume["source"].text
        target = rest.partition(":")[0] or volume["target"].text
        is_path = re.search("[./$]", source) or volume["type"].text == "bind"
        if is_path and target:
            yield Mount(on_host(source), PurePosixPath(target))
    for item in service["configs"].children():
        if config := configs.get(item.text or item["source"].text):
            file = config["file"].text
            origin = on_host(file) if file else INLINE_CONFIGS / config.key
            path = PurePosixPath("/", item["target"].text or config.key)
            yield Mount(origin, path, config["content"].text)


def pod_mounts(container: Cursor, pod: Cursor, maps: Mapping[str, Cursor]) -> Iterator[Mount]:
    """Yield a mount for each key of the given ConfigMaps that a container has as a file."""
    volumes = {volume["name"].text: volume for volume in pod["volumes"].children()}
    for mount in container["volumeMounts"].children():
        volume = volumes.get(mount["name"].text)
        selected = mount["subPath"].text
        for file in _volume_files(volume, maps) if volume else ():
            pod.loader.count_item()
            if mount["subPathExpr"] or "$" in selected:  # Any key may be selected.
                yield file._replace(target=PurePosixPath(mount["mountPath"].text))
            elif file.target.is_relative_to(selected):
                yield file._replace(
                    target=mount["mountPath"].text / file.target.relative_to(selected)
                )


def _volume_files(volume: Cursor, maps: Mapping[str, Cursor]) -> Iterator[Mount]:
    """Yield the files of a volume, with targets that are relative to the volume."""
    for part in (volume, *volume["projected.sources"].children()):
        name = part["configMap.name"].text
        items = {it["key"].text: it["path"].text for it in part["configMap.items"].children()}
        for value in maps[name]["data"].children() if name in maps else ():
            if not items or value.key in items:
                path = PurePosixPath(items.get(value.key, value.key))
                yield Mount(CONFIG_MAPS / name / value.key, path, value.text)


def used_keys(container: Cursor, pod: Cursor, maps: Mapping[str, Cursor]) -> Iterator[Path]:
    """Yield the keys of the given ConfigMaps that a container has as files or as variables."""
    for mount in pod_mounts(container, pod, maps):
        if not mount.target.name.isupper():  # Mounting a variable as a file does not set it.
            yield mount.source
    for variable in container["env"].children():
        if reference := variable["valueFrom.configMapKeyRef"]:
            yield CONFIG_MAPS / reference["name"].text / reference["key"].text
    for source in container["envFrom"].children():
        if (name := source["configMapRef.name"].text) in maps:
            yield from (CONFIG_MAPS / name / value.key for value in maps[name]["data"].children())
