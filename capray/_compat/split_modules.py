"""The modules of released versions that have several successors, or none."""

# Old packages, and old modules whose definitions went to several modules. A name is looked up in
# the listed modules, in order.
SPLIT: dict[str, tuple[str, ...]] = {
    "capray.bench": (
        "capray.addons.benchmarks.bench",
        "capray.addons.benchmarks.simpy_ray_baselines",
    ),
    "capray.browser.stand_in": ("capray.addons.browser.runtime.numpy_shim",),
    "capray.checkcmd": ("capray.commands.check", "capray.measures.checkers.check"),
    "capray.compare": ("capray.commands.compare", "capray.commands.reproduce"),
    "capray.figures": (),
    "capray.figures.signature": (
        "capray._compat.legacy_cap_plane",
        "capray.plotting.points.cap_points",
        "capray._compat.legacy_triangle_figure",
    ),
    "capray.figures.trial": (
        "capray.plotting.single_trial.timeline",
        "capray.plotting.single_trial.spacetime",
    ),
    "capray.lanes": (
        "capray.simulation.net.transport",
        "capray.simulation.net.lane",
        "capray.simulation.events",
    ),
    "capray.links": (
        "capray.scenario.links",
        "capray.errors",
        "capray.scenario.latency.distributions",
    ),
    "capray.network": ("capray.simulation.net.network", "capray.simulation.events"),
    "capray.plots": (
        "capray._compat.legacy_menu_figures.sweep_figures",
        "capray.plotting.export.files",
    ),
    "capray.plotting.data": (
        "capray.plotting.pages.sweep_page",
        "capray.plotting.pages.comparison_page",
    ),
    "capray.plotting.figures": (),
    "capray.plotting.figures.interactive": (),
    "capray.plotting.figures.static": (),
    "capray.plotting.prose": (),
    "capray.policies.transactions": ("capray.policies.common.transactions",),
    "capray.policies.zookeeper.zab_peer": (
        "capray.policies.zookeeper.replica",
        "capray.policies.zookeeper.zab_learner",
    ),
    "capray.record.foreign": ("capray.record.importers",),
    "capray.report.study": (
        "capray.plotting.study_reports.page",
        "capray.sweep.study_framework.measured_vs_published",
    ),
    "capray.reporting": (),
    "capray.real.databases": (
        "capray.addons.real_servers.database_lookup",
        "capray._compat.database_tables.real_databases",
    ),
    "capray.simulation.lanes": ("capray.simulation.net.transport", "capray.simulation.net.lane"),
    "capray.studies.elections": (
        "capray.experiments.raft_elections",
        "capray.sweep.study_framework.study",
        "capray._compat.legacy_election_functions",
    ),
    "capray.studies.elections.page": (
        "capray.experiments.raft_elections",
        "capray.sweep.study_framework.study",
        "capray._compat.legacy_election_functions",
    ),
    "capray.studies.elections.study": (
        "capray.experiments.raft_elections",
        "capray._compat.legacy_election_functions",
    ),
    "capray.studies.elections_page": (
        "capray.experiments.raft_elections",
        "capray.sweep.study_framework.study",
        "capray._compat.legacy_election_functions",
    ),
    "capray.studies.ladder.page": (
        "capray.experiments.ladder",
        "capray.sweep.study_framework.study",
    ),
    "capray.studies.ladder_page": (
        "capray.experiments.ladder",
        "capray.sweep.study_framework.study",
    ),
    "capray.studies.pacelc.page": (
        "capray.experiments.pacelc",
        "capray.sweep.study_framework.study",
    ),
    "capray.studies.pacelc_page": (
        "capray.experiments.pacelc",
        "capray.sweep.study_framework.study",
    ),
    "capray.studies.partial": (),
    "capray.studies.partial.page": (
        "capray.experiments.partial_partitions",
        "capray.sweep.study_framework.study",
    ),
    "capray.studies.speed": ("capray.addons.benchmarks",),
    "capray.sweeping": (
        "capray.commands.sweep_progress_and_report",
        "capray.sweep.running.trial_replay",
        "capray.plotting.results_directory",
    ),
    # These internal modules have no successor.
    "capray._compat.legacy_comparison_functions": (),
    "capray.report.configuration_changes": (),
    "capray.report.pages.comparison_panels": (),
    "capray.report.prose.compared_points": (),
    "capray.report.prose.example_trends": (),
    "capray.studies.mysql.differences": (),
    "capray.sweep.file_tracer": (),
}
