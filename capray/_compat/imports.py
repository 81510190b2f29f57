"""Names of earlier versions, in three tables; and what a folder offers.

    MOVED       a module that is gone -> where its definitions are
    RENAMED     what a module's definitions were called -> what they are called
    GIVEN_AWAY  a module -> the modules that have some of its definitions now

Constants that are gone stand in _old_values.py.

Decides: nothing that a trial could see. No other file needs to know of an old name. Costs one entry
at either end of sys.meta_path: a look into a table for each module, once.
"""

from __future__ import annotations

import sys
from importlib import import_module
from importlib.machinery import ModuleSpec

from capray._compat.constants import VALUES
from capray._compat.moved_modules import MOVED

TYPE_CHECKING = False  # so that `import capray` need not load typing
if TYPE_CHECKING:
    from collections.abc import Callable
    from types import ModuleType
    from typing import Any

RENAMED = {
    "capray.checkers.verdict": {"NEVER": "NEVER_US"},
    "capray.commands.support.live_page_process": {"told": "status_words"},
    "capray.engines.actors.channels": {"Sockets": "UnixSockets"},
    "capray.engines.interactive_cluster": {"InProcess": "ByHand"},
    "capray.engines.trial_jobs": {"judged": "apply_then"},
    "capray.errors": {"told": "error_text"},
    "capray.measures.inputs.history_columns": {"Asked": "HistoryColumns", "asked": "with_columns"},
    "capray.measures.inputs.phases": {"FOREVER": "NEVER_US"},
    "capray.policies.common.sql_driver": {"Asked": "PendingQuery", "Pools": "Pool"},
    "capray.policies.redis.sentinel": {"Known": "Sentinel"},
    "capray.policies.zookeeper.replica": {"QuorumPeer": "ZooKeeper"},
    "capray.record.importers.jepsen_events": {"told": "request_and_answer"},
    "capray.record.importers.read_table": {"text_of": "read_text"},
    "capray.record.record": {"Leavings": "NodeRecord"},
    "capray.replica.random_streams": {"later": "advanced"},
    "capray.simulation.net.active_fault": {"World": "ActiveFault"},
    "capray.simulation.net.lane": {"later": "arriving"},
    "capray.simulation.nodes.machine": {"costs_of": "sync_times"},
    "capray.simulation.net.transport": {"Lanes": "Transport"},
    "capray.simulation.trial": {"leavings": "node_record"},
    "capray.simulation.windowed": {"Outbox": "Wire", "Arrival": "Entry"},
    "capray.studies.ladder.study": {"kept": "promises_kept", "page_of": "page"},
    "capray.studies.pacelc.study": {"page_of": "page"},
    "capray.studies.pacelc.trials": {"answer_rows": "answers"},
    "capray.studies.partial_partitions": {"page_of": "page"},
    "capray.studies.raft_elections": {"answer_rows": "answers", "page_of": "page"},
    "capray.studies.real_servers": {"page_of": "page"},
    "capray.benchmarks.checkers": {"checker_figures": "bench"},
    "capray.sweep.compare": {"COORDINATES": "PLACES"},
    "capray.sweep.grid": {"asked": "with_interval"},
}
GIVEN_AWAY = {
    "capray.record.importers.jepsen_events": "capray.record.importers.transactions",
    "capray.play.site.gallery": "capray.play.site.incident_page",
    "capray.play.server": "capray.play.player_requests",
    "capray.checkers.linearizability.counters": "capray.checkers.verdict",
    "capray.checkers.linearizability.evidence": "capray.report.figures.violation",
    "capray.checkers.specs.builtin": "capray.checkers.specs.base",
    "capray.checkers.linearizability.zones": "capray.checkers.linearizability.check",
    "capray.commands.check": "capray._compat.commands",
    "capray.commands.cli": "capray.commands.support.options capray.commands.support.trial_options",
    "capray.commands.report": "capray._compat.commands",
    "capray.commands.run": "capray.commands.terminal.trial_summary",
    "capray.commands.sweep": "capray.commands.support.options",
    "capray.engines.engine": "capray._compat.engines",
    "capray.engines.actors.fleets": "capray.engines.tasks",
    "capray.engines.mixed": "capray.engines.trial_jobs",
    "capray.engines.actors.node_actor": "capray.engines.actors.channels capray.simulation.windowed_batch",
    "capray.measures.service.availability": "capray.measures.inputs.phases",
    "capray.measures.measure": "capray.measures.service.cost",
    "capray.measures.consistency.staleness": "capray.measures.consistency.stale_by_version",
    "capray.policies.crdt.replica": "capray.policies.crdt.lattices",
    "capray.policies.postgres.replica": "capray.policies.postgres.senders"
    " capray.policies.postgres.server",
    "capray.record.importers.column_roles": "capray.record.importers.outcome_aliases capray.record.importers.unused_columns",
    "capray.record.importers.read_table": "capray.text_files",
    "capray.record.history": "capray.record.importers.read_table",
    "capray.replica.tcp": "capray.simulation.net.connection",
    "capray.searching.claims": "capray.searching.finished_trial",
    "capray.searching.generate": "capray.searching.workloads",
    "capray.report.figures.interactive.style": "capray._compat.figures",
    "capray.report.figures.interactive.sweep_figures": "capray._compat.figures",
    "capray.report.figures.interactive.timeline": "capray.report.figures.violation",
    "capray.report.pages.first_screen": "capray.report.pages.figure_html",
    "capray.report.pages.html": "capray.report.pages.figure_html",
    "capray.report.pages.sections": "capray.report.pages.theory_section",
    "capray.scenario.latency.distributions": "capray.scenario.latency.inverse_cdf",
    "capray.scenario.faults": "capray.scenario.partition_shapes",
    "capray.scenario.scenario": "capray.scenario.toml_format",
    "capray.simulation.events": "capray.replica.clocks",
    "capray.simulation.net.lane": "capray.simulation.events",
    "capray.sweep.results": "capray.sweep.export_tables",
    "capray.studies.real_servers": "capray.studies.real_servers_data",
}
CHANGED = {*RENAMED, *GIVEN_AWAY, *VALUES}  # the modules that answer to more than they define


def offers(folder: str, *files: str) -> Callable[[str], Any]:
    """A folder's `__getattr__`: a name is looked for in these of its files, in this order, and
    remembered."""

    def find(name: str) -> Any:
        if name in VALUES.get(folder, ()):
            return VALUES[folder][name]
        for file in () if name.startswith("__") else files:
            found = import_module(file if file.startswith("capray.") else f"{folder}.{file}")
            if hasattr(found, name):
                setattr(sys.modules[folder], name, getattr(found, name))
                return getattr(found, name)
        raise AttributeError(f"module {folder!r} has no attribute {name!r}")

    return find


class OldNames:
    """Finds a module by the name that it had."""

    @staticmethod
    def find_spec(name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if name not in MOVED and name not in FOLDERS:
            return None
        return ModuleSpec(name, OldNames, is_package=name in FOLDERS)  # type: ignore[arg-type]

    @staticmethod
    def create_module(spec: ModuleSpec) -> None:
        """An ordinary one, for now."""

    @staticmethod
    def exec_module(module: ModuleType) -> None:
        places = MOVED.get(module.__name__, "").split()
        if (
            len(places) == 1 and module.__name__ not in FOLDERS
        ):  # the module itself: what is patched under its old name is patched
            sys.modules[module.__name__] = import_module(places[0])
        else:
            module.__getattr__ = offers(module.__name__, *places)  # type: ignore[method-assign]


FOLDERS = {
    "capray.browser.stand_in",
    "capray.figures",
    "capray.policies.transactions",
    "capray.record.foreign",
    "capray.reporting",
    "capray.studies.elections",
    "capray.studies.partial",
    "capray.studies.speed",
}
sys.meta_path.append(OldNames)


class Renamed:
    """Finds the modules whose definitions had other names, as Python does, and has them answer to
    these too."""

    @staticmethod
    def find_spec(name: str, path: Any = None, target: Any = None) -> ModuleSpec | None:
        if name not in CHANGED:
            return None
        others = (finder for finder in sys.meta_path if finder not in (Renamed, OldNames))
        found = (finder.find_spec(name, path, target) for finder in others)
        spec = next((one for one in found if one is not None), None)
        if spec is not None and spec.loader is not None:
            spec.loader = Loader(spec.loader)  # type: ignore[assignment]
        return spec


class Loader:
    """A module's own loader, which then adds the old names."""

    def __init__(self, own: Any) -> None:
        self.own = own

    def __getattr__(self, name: str) -> Any:
        return getattr(self.own, name)

    def exec_module(self, module: ModuleType) -> None:
        """Run the module, and leave it as if it had been loaded by its own loader alone."""
        self.own.exec_module(module)
        module.__loader__ = self.own
        if module.__spec__ is not None:
            module.__spec__.loader = self.own
        add_old_names(module)
        for name in CHANGED:  # compiled modules load one another without a loader
            other = sys.modules.get(name)
            is_loading = getattr(getattr(other, "__spec__", None), "_initializing", False)
            if other is not None and not is_loading and "__getattr__" not in vars(other):
                add_old_names(other)


def add_old_names(module: ModuleType) -> None:
    """Have a module answer to the old names of its definitions."""
    renamed = RENAMED.get(module.__name__, {})
    elsewhere = offers(module.__name__, *GIVEN_AWAY.get(module.__name__, "").split())
    own = module.__dict__.get("__getattr__", elsewhere)

    def find(name: str) -> Any:
        if name in renamed:
            return getattr(module, renamed[name])
        try:
            return own(name)
        except AttributeError:
            return elsewhere(name)

    module.__getattr__ = find  # type: ignore[method-assign]


sys.meta_path.insert(0, Renamed)
