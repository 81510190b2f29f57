"""Make each script of the folder `experiments/` importable, as in `capray.experiments.mysql`.

Ray's workers do not get the scripts, so a function that runs there belongs in the package.
"""

from pathlib import Path

_PACKAGE = Path(__file__).parent
# setup.py copies the scripts into an installed package. In a checkout they are next to it.
PLACES = (_PACKAGE / "experiments", _PACKAGE.parent / "experiments")
__path__ = [str(place) for place in PLACES if place.is_dir()][:1]
