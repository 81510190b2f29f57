"""Find and load the scripts of the folder `experiments`, which is installed with capray."""

from __future__ import annotations

from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path
from types import ModuleType

PACKAGE = Path(__file__).parents[2]
# setup.py copies the scripts into an installed package. In a checkout they are next to it.
PLACES = (PACKAGE / "experiments", PACKAGE.parent / "experiments")


def scripts() -> dict[str, Path]:
    """Return the paths of the scripts in the `experiments` directory, by name."""
    folder = next((place for place in PLACES if place.is_dir()), PLACES[0])
    return {path.stem: path for path in folder.glob("*.py") if path.stem != "__init__"}


def load_script(name: str) -> ModuleType:
    """Import the script `name` as a module, which does not run its experiment."""
    spec = spec_from_file_location(f"_capray_script_{name}", scripts()[name])
    assert spec is not None and spec.loader is not None
    module = module_from_spec(spec)
    spec.loader.exec_module(module)
    return module
