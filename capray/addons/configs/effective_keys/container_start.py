"""Work out which files a server's container reads when it starts.

A known image reads the paths that its format lists. Any other file must be named by the command, a
variable, an include or a script that the container runs. Scripts are only searched for paths.
"""

import os
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from pathlib import Path, PurePosixPath

from capray.addons.configs.entries import Mount, Section
from capray.addons.configs.file_formats.comments import without_comments
from capray.addons.configs.file_formats.loader import MAX_FILES, Loader
from capray.addons.configs.format import ConfigFormat
from capray.errors import InputError

FIRST_START = PurePosixPath("/docker-entrypoint-initdb.d")
_VARIABLE = re.compile(r"\$(?:\{[^{}\n]{0,100}\}|\([^()\n]{0,100}\)|\w+)")
_INCLUDE = re.compile(r"(?im)^[ \t]*(?:!?include|init[-_]file|dynamicConfigFile).*")
_SCRIPT_OF_IMAGE = re.compile(
    r"docker-entrypoint\.sh|^/opt/bitnami/|^/(?:entrypoint|run)\.sh|-server-start"
)


def location(file: Section) -> Path:
    """Return where a section comes from, in the form of `Mount.source`."""
    return file.origin or Path(os.path.abspath(file.path or ""))


def _find_paths(text: str) -> set[str]:
    """Return the words of a script that may be paths, with `*` in place of each variable."""
    words = re.findall(r"[\w./*-]+", _VARIABLE.sub("*", without_comments(text)))
    paths = (word.removeprefix("./").rstrip("/.") for word in words)
    # A word that begins with a variable would match a file in any directory.
    return {path for path in paths if re.match(r"/?\w", path) and re.search("[./]", path)}


class ContainerStart:
    """What the files reveal about the start of one server's container.

    Attributes:
        server: The section of the container.
        environment: The container's variables.
        is_known: Whether capray knows the image, and has seen each script in the command.
        renders_templates: Whether the container may put its variables into a mounted file.
    """

    def __init__(self, product: ConfigFormat, server: Section, loaders: Sequence[Loader]) -> None:
        self.server = server
        self.environment = {entry.key: entry.value for entry in server.container.variables}
        self._given = {Path(os.path.abspath(it.path)): it.texts[it.path][1] for it in loaders}
        command = server.container.command
        self._paths = _find_paths("\n".join([command, *self.environment.values()]))
        scripts = dict(self._read_scripts())
        is_unseen = any(
            path.endswith(".sh")
            and not _SCRIPT_OF_IMAGE.search(path)
            and PurePosixPath(path).name not in {script.name for script in scripts}
            for path in _find_paths(command)
        )
        rules = [rule for rule in product.read_paths if re.search(rule.image, server.image)]
        self.is_known = bool(rules) and not (server.has_own_image or is_unseen)
        code = "\n".join([command, *scripts.values()])
        self.renders_templates = not self.is_known or bool(
            re.search(r"\b(?:envsubst|eval|sed)\b", code)
        )
        options = " ".join([command, *self.environment, *server.mounts])
        self._usual = [rule.paths for rule in rules if not re.search(rule.unless, options)]
        texts = [text for path, text in self._given.items() if self.targets(path)]
        texts += [mount.text for mount in server.volumes]
        self._paths |= _find_paths("\n".join([code, *_INCLUDE.findall("\n".join(texts))]))

    def targets(self, source: Path) -> list[PurePosixPath]:
        """Return the paths at which the container has a file, by its path or else a unique name."""
        mounts = self.server.volumes
        exact = [
            mount.target / source.relative_to(mount.source).as_posix()
            for mount in mounts
            if source.is_relative_to(mount.source)
        ]
        if exact or [path for path in self._given if path.name == source.name] != [source]:
            return exact
        return [mount.target for mount in mounts if mount.source.name == source.name]

    def names(self, target: PurePosixPath) -> bool:
        """Return whether anything in the start names a file or the file's directory."""
        patterns = (path if path.startswith("/") else f"*/{path}" for path in self._paths)
        return any(
            fnmatchcase(str(own), pattern)
            for pattern in patterns
            for own in (target, target.parent)
        )

    def may_read(self, target: PurePosixPath) -> bool:
        """Return False if the server is known not to read the file at this path."""
        if not self.is_known or "$" in str(target) or self.names(target):
            return True
        return any(re.fullmatch(paths, str(target)) for paths in self._usual)

    def _read_scripts(self) -> Iterator[tuple[PurePosixPath, str]]:
        """Yield the path and the text of each mounted script that the image or the command runs."""
        project = self.server.path or Path()
        for file in (file for mount in self.server.volumes for file in _list_files(mount)):
            is_run = "entrypoint" in str(file.target) or self.names(file.target)
            if not (is_run and file.target.suffix in (".sh", "")):
                continue
            loader = Loader(project)
            if file.text:
                yield file.target, file.text
            elif loader.file_below(str(file.source), project):
                with suppress(InputError):  # The script then counts as unseen.
                    yield file.target, loader.read(file.source)


def _list_files(mount: Mount) -> Iterator[Mount]:
    """Yield a mount itself, and the shell scripts in it if it is a directory of the host."""
    yield mount
    if mount.source.is_absolute():
        with suppress(OSError, ValueError):
            for path in sorted(mount.source.glob("*.sh"))[:MAX_FILES]:
                yield Mount(path, mount.target / path.name)
