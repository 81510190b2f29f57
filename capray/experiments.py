"""Make each script of the folder `experiments/` importable, as in `capray.experiments.mysql`.

The Ray workers of another machine do not get the scripts, so they cannot import one.
"""

from pathlib import Path

_PACKAGE = Path(__file__).parent
# setup.py copies the scripts into an installed package. In a checkout they are next to it.
PLACES = (_PACKAGE / "experiments", _PACKAGE.parent / "experiments")
__path__ = [str(place) for place in PLACES if place.is_dir()][:1]


def public_scripts() -> dict[str, Path]:
    """Return the scripts directly in `experiments/`, which use only the public API, by name."""
    return _find_scripts("*.py")


def validation_scripts() -> dict[str, Path]:
    """Return the scripts that compare capray with papers and real servers, by name."""
    return _find_scripts("validation/*.py")


def _find_scripts(pattern: str) -> dict[str, Path]:
    return {path.stem: path for folder in __path__ for path in sorted(Path(folder).glob(pattern))}
