"""Read configuration files from disk within limits, and resolve their includes."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from capray.errors import InputError
from capray.text_files import UnreadableFile, decode_text, normalize_typography

MAX_BYTES = 1_000_000  # The stock redis.conf, with all its comments, has about 110,000 bytes.
MAX_FILES = 100
MAX_ITEMS = 50_000
MAX_DEPTH = 40


class Loader:
    """The state of reading one file that the user named, together with the files that it includes.

    The limits apply to all of these files together, so that includes and YAML aliases cannot
    multiply the work. `notes` collects sentences about content that could not be read, and
    `unread` the names of configuration files that containers mount.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self.notes: list[str] = []
        self.unread: list[str] = []
        self._bytes = self._files = self._items = 0

    def refusal(self, problem: str) -> InputError:
        """Return the one-line error for this file. `problem` must not quote the file's content."""
        return InputError(f"config: {str(self.path)!r} is not accepted, because {problem}")

    def read(self, path: Path) -> str:
        """Return the text of a file or a pipe. Raises InputError if it is unreadable or too big."""
        self._files += 1
        if self._files > MAX_FILES:
            raise self.refusal(f"it includes more than {MAX_FILES} files, or includes itself")
        try:
            with path.open("rb") as stream:
                data = stream.read(MAX_BYTES + 1)
        except OSError as error:
            raise UnreadableFile(path, error.strerror or "it cannot be opened") from None
        self._bytes += len(data)
        if self._bytes > MAX_BYTES:
            raise self.refusal("it is larger than 1 MB, counting the files that it includes")
        try:
            text = decode_text(data, path)
        except InputError:
            if b"\0" in data:
                raise
            # Keys and values are ASCII, so a comment in an 8-bit encoding does no harm.
            text = data.decode("cp1252", "replace").replace("\r\n", "\n")
        return normalize_typography(text)

    def count_item(self, depth: int = 0) -> None:
        """Count one parsed value at a nesting depth. Raises InputError if a limit is exceeded."""
        self._items += 1
        if depth > MAX_DEPTH:
            raise self.refusal(f"it is nested more than {MAX_DEPTH} levels deep")
        if self._items > MAX_ITEMS:
            raise self.refusal(f"it has more than {MAX_ITEMS:,} values once aliases are expanded")

    def count_text(self, text: str) -> None:
        """Count text that a YAML alias may repeat. Raises InputError if there is too much."""
        self._items += len(text) // 40
        self.count_item()

    def included_files(self, directive: str, target: str, beside: Path) -> list[Path]:
        """Return the files that an include directive names, in the order in which they apply.

        Only regular files below the directory of the user's file are returned, so that a
        configuration from someone else cannot make capray read other files on this machine.
        """
        files: list[Path] = []
        with suppress(OSError, ValueError, RuntimeError):  # The target is not a usable path.
            root, path = self.path.parent.resolve(), beside.parent / target
            directory, pattern = path.parent, path.name
            if directive == "include_dir":
                directory, pattern = path, "*.conf"
            if directory.resolve().is_relative_to(root):
                matches = sorted(directory.glob(pattern))
                files = [f for f in matches if f.resolve().is_relative_to(root) and f.is_file()]
                if directive == "include_dir" and directory.is_dir():
                    return files
        if not files and directive != "include_if_exists":
            self.notes.append(
                f"An {directive} in {beside.name} was skipped, because its target is missing or "
                "outside the file's directory. Pass the included files with --config."
            )
        return files
