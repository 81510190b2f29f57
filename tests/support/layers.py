"""The layers of the package: which top-level module or folder may import which."""

from pathlib import Path

PACKAGE = Path(__file__).parents[2] / "capray"
# The layers that each top-level folder or module may import. The rule applies to every import,
# including those inside functions and under TYPE_CHECKING.
MAY_IMPORT = {
    "version": "",
    "vocabulary": "",
    "errors": "vocabulary",
    "this_machine": "",
    "install_advice": "this_machine",
    "text_files": "errors this_machine",
    "atomic_write": "errors",
    "import_guard": "",
    "plain_data": "",
    "display_table": "",
    "record": "errors this_machine text_files atomic_write",
    "replica": "import_guard errors record",
    "policies": "errors replica",
    "theme": "policies",
    "html_page": "theme",
    "clients": "errors replica policies",
    "scenario": "import_guard vocabulary errors this_machine plain_data text_files atomic_write replica policies theme clients",
    "simulation": "errors record replica clients scenario",
    "user_files": "import_guard errors replica policies",
    "engines": "errors install_advice this_machine record policies scenario simulation user_files",
    "checkers": "import_guard errors record",
    "measures": "vocabulary errors plain_data record checkers",
    "guarantees": "record replica policies scenario simulation checkers measures",
    "real": "errors install_advice this_machine atomic_write theme record replica policies scenario simulation engines measures",
    "sweep": "import_guard version vocabulary errors this_machine install_advice plain_data text_files atomic_write theme record replica policies scenario simulation user_files engines measures real",
    "report": "vocabulary errors install_advice plain_data display_table text_files atomic_write theme record replica policies checkers measures sweep",
    "studies": "errors plain_data display_table text_files atomic_write theme record replica policies scenario simulation engines checkers measures guarantees real sweep report",
    "benchmarks": "errors this_machine atomic_write record replica scenario simulation engines checkers sweep report studies",
    "why": "vocabulary errors this_machine atomic_write theme record replica scenario simulation measures sweep report",
    "searching": "vocabulary errors plain_data atomic_write record replica policies scenario simulation user_files engines checkers measures guarantees sweep report",
    "play": "errors display_table atomic_write theme html_page record replica policies scenario simulation engines checkers measures",
    "rendering": "errors this_machine plain_data atomic_write theme record replica policies scenario sweep report studies why play",
    "choose": "vocabulary errors plain_data display_table atomic_write theme html_page record replica policies scenario engines measures sweep report",
    "configs": "errors plain_data display_table text_files theme html_page record replica policies scenario simulation engines measures real choose",
    "browser": "vocabulary errors install_advice text_files atomic_write theme record replica policies scenario engines measures searching play",
    "commands": "import_guard version vocabulary errors this_machine install_advice plain_data display_table text_files atomic_write theme record replica policies scenario user_files engines checkers measures real sweep report studies benchmarks why searching play rendering choose configs browser",
}
# The only part of `scenario` that `measures` and `report` may import, for a fault's description.
FAULT_KINDS = "capray.scenario.fault_kinds"
# A module or folder in `policies/NAME/integration/` belongs to the layer that uses it, which the
# beginning of its name selects. The rest of `policies/NAME/` is the model and its profile.
PART_LAYERS = {
    "config_keys": "policies",
    "client": "clients",
    "unused_settings": "scenario",
    "guarantees": "guarantees",
    "real_server": "real",
    "search": "searching",
    "invariants": "searching",
    "config": "configs",
    "advice": "configs",
}
FILES = sorted(PACKAGE.rglob("*.py"))
