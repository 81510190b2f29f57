"""Let results of a built-in script find its custom metrics and policies in the installed package.

A running script is the module `__main__`, so its results name a metric as `__main__:function`, and
keep its definition in `sources/`. capray never runs that folder by itself. If a script that is
installed with capray has exactly the same definitions, they are taken from that script instead.
"""

import sys
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from importlib.util import find_spec
from pathlib import Path

from capray.common.atomic_write import replace_file
from capray.experiments import public_scripts
from capray.replica.user_modules import KEPT_MAIN, MAIN
from capray.sweep.storage.manifest import Manifest
from capray.user_files.user_sources import MAIN_FILE, code_digest, extract_definitions


@contextmanager
def use_installed_definitions(manifest: Manifest) -> Iterator[None]:
    """Make the definitions of a results directory importable if a built-in script has them.

    Stored code that the user has put on the import path takes precedence.
    """
    code = find_installed_definitions(manifest)
    if not code or find_spec(KEPT_MAIN):
        yield
        return
    with tempfile.TemporaryDirectory() as folder:
        replace_file(Path(folder, MAIN_FILE), code)
        sys.path.append(folder)
        try:
            yield
        finally:
            sys.path.remove(folder)
            sys.modules.pop(KEPT_MAIN, None)


def find_installed_definitions(manifest: Manifest) -> str:
    """Return the code of a built-in script that has the digest of the stored definitions, or ""."""
    stored = manifest.get("sources", {}).get(MAIN_FILE)
    names = set(_find_names_in_main(manifest["spec"]))
    for path in public_scripts().values() if stored else ():
        code = extract_definitions([path.read_text(encoding="utf-8")], names)
        if code_digest(code) == stored:
            return code
    return ""


def _find_names_in_main(value: object) -> Iterator[str]:
    """Yield `name` for each string `__main__:name` in a specification."""
    if isinstance(value, str):
        if value.startswith(f"{MAIN}:"):
            yield value.partition(":")[2]
    elif isinstance(value, Mapping | list):
        for item in value.values() if isinstance(value, Mapping) else value:
            yield from _find_names_in_main(item)
