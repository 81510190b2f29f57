"""The names that released versions had in `addons/builtin_studies/two_nodes.py`, and that its script now holds."""

from __future__ import annotations

from argparse import ArgumentParser, Namespace

from capray.addons.builtin_studies.two_nodes import _script
from capray.sweep.grid import Sweep

NAMES = _script.NAMES
PAUSE = _script.PAUSE
Seen = _script.Seen
format_client_view = _script.format_client_view
record_client_view = _script.record_client_view
story = _script.story
summarize_story = _script.summarize_story


def options(parser: ArgumentParser) -> None:
    """Add the script's options and `--cut`, which the script now receives as `durations`."""
    parser.add_argument("--cut", default="10s", help="The duration of the network partition.")
    _script.options(parser)


def print_stories(given: Namespace) -> None:
    """Print the script's example for the partition `given.cut`."""
    _script.print_stories(given, durations=(given.cut,))


def sweep_of(given: Namespace) -> Sweep:
    """Return the script's sweep for the partition `given.cut`."""
    sweep: Sweep = _script.sweep_of(given, durations=(given.cut,))
    return sweep
