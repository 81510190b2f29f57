"""The classified keys of each server in tests/data/config_keys/, which tests/data/README.md describes."""

from collections.abc import Iterable
from functools import cache
from pathlib import Path
from typing import Literal

import msgspec

FOLDER = Path(__file__).parents[1] / "data" / "config_keys"
Example = str | dict[str, str]  # Lines to append to the list's `base`, or whole files by name.


class HarmfulKey(msgspec.Struct, forbid_unknown_fields=True):
    """A key with a configuration that leaves conditions unconfirmed, and others that do not."""

    affects: list[Literal["losses", "outages", "staleness"]]
    source: str
    harmful: Example
    safe: list[Example]
    reported_as: str = ""
    nodes: int | None = 3


class KeyList(msgspec.Struct, forbid_unknown_fields=True):
    """All keys of one server. Each class but `harmful` is a text of names."""

    policy: str
    version: str
    file: str
    base: str = ""
    line: str = ""
    modelled: str = ""
    reported: str = ""
    safer: str = ""
    place: str = ""
    harmless: str = ""
    harmful: dict[str, HarmfulKey] = {}

    @property
    def names(self) -> list[str]:
        """The keys of all classes."""
        plain = (self.modelled, self.reported, self.safer, self.place, self.harmless)
        return [*" ".join(plain).split(), *self.harmful]

    def files(self, example: Example) -> dict[str, str]:
        """Return the text of each file of an example."""
        return {self.file: f"{self.base}{example}\n"} if isinstance(example, str) else example


@cache
def key_lists() -> dict[str, KeyList]:
    """Return the list of each server, by the name of its file without the suffix."""
    paths = sorted(FOLDER.glob("*.toml"))
    return {path.stem: msgspec.toml.decode(path.read_bytes(), type=KeyList) for path in paths}


def assert_all_classified(server: str, own_keys: Iterable[str]) -> None:
    """Assert that the list of `server` has each key that the installed server names.

    The list may have more keys, such as those of other versions.
    """
    own_keys, listed = set(own_keys), set(key_lists()[server].names)
    assert len(own_keys) > len(listed) / 2, "the server's own list was not read completely"
    missing = " ".join(sorted(own_keys - listed))
    assert not missing, f"classify these keys in {FOLDER.name}/{server}.toml: {missing}"
