"""The old names of renamed parameters of the functions and methods of released versions.

`RENAMED_ARGUMENTS` maps a module to its functions, and each function to a table of `old name:
current name`. Modules and functions have their current names. `patches.py` applies the table.
"""

from __future__ import annotations

from functools import wraps

TYPE_CHECKING = False  # `import capray` is faster if it does not load the typing module.
if TYPE_CHECKING:
    from types import ModuleType
    from typing import Any

_TOLD = {"told": "narration"}
_TOLD_PRESENTATION = {"told": "presentation"}
_ASKED = {"asked": "question"}
_SAYS = {"says": "status_text"}
_DOING = {"doing": "status"}
_FILM = {"film": "animation"}
_CAST = {"cast": "value_colours"}
_STAGE = {"stage": "session"}
_SETUP = {"setup": "overrides"}
_MOMENT = {"moment": "event"}
_MOMENTS = {"moments": "events"}
RENAMED_ARGUMENTS: dict[str, dict[str, dict[str, str]]] = {
    "capray.policies.cassandra.coordinator.conditions": {"with_expiry": {"asked": "value_and_ttl"}},
    "capray.policies.zookeeper.zab_messages": {"is_majority_mask": {"voters": "server_mask"}},
    "capray.policies.zookeeper.replica": {"ZooKeeper.is_quorum": {"voters": "server_mask"}},
    "capray.commands.terminal.compare_output": {"print_versus": _TOLD},
    "capray.plotting.pages.comparison_page": {
        "comparison_section": _TOLD,
        "write_comparison": _TOLD,
    },
    "capray.plotting.comparison.sentences": {
        "NarratedComparison.__new__": {"cut": "partition", "ran": "scope", "said": "headline"}
    },
    "capray.addons.browser.runtime.worker": {"Worker.ask": {"cast": "spec"}},
    "capray.addons.play.animation.bank_accounts": {
        "accounts_snapshot_time_us": _FILM,
        "add_transactions_to_animation": _FILM,
    },
    "capray.addons.play.animation.player_session": {"with_steps": _SETUP},
    "capray.addons.play.animation.remote_clients": {
        "AnimatedClient.__init__": {"stands": "servers_used", "ails": "outages"},
        "build_animated_clients": {"stands": "servers_used"},
    },
    "capray.addons.play.animation.select_compared_policies": {"build_session_from_file": _SETUP},
    "capray.addons.play.animation.snapshot": {"Instant.__init__": _FILM, "has_locks": _FILM},
    "capray.addons.play.player_requests": {"handle_page_request": _STAGE},
    "capray.addons.choose.question": {
        "enumerate_candidates": _ASKED,
        "fill_question_defaults": _ASKED,
        "format_run_command": _ASKED,
        "split_by_cluster": _ASKED,
        "Candidate.__new__": _ASKED,
    },
    "capray.plotting.export.violation_file": {"write_violation_figure": {"told": "explanation"}},
    "capray.plotting.single_trial.violation": {
        "draw_violation": {"told": "explanation"},
    },
    "capray.addons.play.prose.explain_response": {
        "describe_node_status": _DOING,
        "describe_suspected_nodes": _DOING,
        "explain_failure": _SAYS | _DOING,
        "explain_from_prior_status": _SAYS | _DOING,
        "explain_missing_quorum": _DOING,
        "explain_success": _SAYS | _DOING,
    },
    "capray.addons.play.server": {"Server.__init__": _STAGE},
    "capray.addons.play.site.machines_svg": {
        "MachinesDrawing.__init__": _CAST,
        "draw_machines": _FILM | _CAST,
        "machines_svg": _FILM | _CAST,
        "MachinesDrawing.text": {"said": "content"},
    },
    "capray.addons.play.site.share_card": {
        "Card.draw_event": _MOMENT,
        "pick_key_events": _MOMENTS,
        "worst_event_index": _MOMENTS,
        "render_share_card": _TOLD_PRESENTATION,
        "Card.text": {"said": "content"},
    },
    "capray.addons.play.site.story_events": {
        "is_busy": _FILM,
        "verdict_cell": _FILM,
        "EventOutcome.__new__": {"told": "summary"},
        "StoryEvent.__new__": {"says": "description"},
        "SpontaneousEvent.__new__": {"says": "description"},
    },
    "capray.addons.play.site.story_page": {
        "render_event_row": _MOMENT,
        "story_page": _TOLD_PRESENTATION,
        "render_story_tables": _TOLD_PRESENTATION,
    },
    "capray.addons.why.reseeded_trial_forks": {
        "ForkRunner.run_forks": {"moment": "at", "lucks": "fork_seeds"}
    },
    "capray.addons.why.root_cause_search": {"RootCauseSearch.__init__": {"branches": "forks"}},
    "capray.addons.browser.runtime.loop_guard": {"EndlessLoop.__init__": {"says": "message"}},
    "capray.addons.browser.runtime.user_policy": {"UserCodeError.__init__": {"says": "message"}},
    "capray.addons.choose.jitter": {"with_jitter": _ASKED},
    "capray.addons.choose.trials": {
        "CandidateTrials.__init__": _ASKED,
        "CandidateTrials.race": {"told": "report_standing"},
    },
    "capray.commands.choose": {"question_of": {"asked": "arguments"}},
    "capray.commands.maintenance.run_mitigations": {"describe_watched_outcome": _TOLD},
    "capray.commands.run": {
        "write_files": _TOLD,
        "print_story_result": _TOLD,
        "build_timeline_figure": _TOLD,
    },
    "capray.commands.terminal.check_output": {"print_answer": {"told": "violation"}},
    "capray.commands.terminal.run_output.story_summary": {
        "print_story_summary": _TOLD,
        "raise_if_unexpected": _TOLD,
    },
    "capray.commands.terminal.run_output.transaction_lines": {
        "with_transactions": {"asked": "first_attempts"}
    },
    "capray.addons.play.animation.anomalies": {"snapshot_time_us": {"asked": "invoked_us"}},
    "capray.addons.play.site.export_story": {"render_story_for_path": _TOLD_PRESENTATION},
    "capray.addons.play.site.front_demo": {
        "render_front_demo": _TOLD_PRESENTATION,
        "Step.__new__": {"says": "caption"},
    },
    "capray.addons.play.site.gallery": {"incident_card": _TOLD_PRESENTATION},
    "capray.addons.play.site.incident_page": {
        "incident_page": _TOLD_PRESENTATION,
        "player_page": _TOLD_PRESENTATION,
    },
    "capray.addons.play.site.story_presentation": {
        "StoryPresentation.__new__": {
            "line": "summary",
            "sides": "groups",
            "still": "key_event_index",
            "shows": "key_event_times",
            "helps": "mitigations",
        },
        "VariantGroup.__new__": {"shown": "player_data"},
        "build_player_data": _TOLD_PRESENTATION,
    },
    "capray.record.importers.jepsen_events": {
        "are_independent_tuples": {"asked": "invoked_values"}
    },
    "capray.record.importers.reject_unused_columns": {
        "check_unused_columns": {"told": "column_mapping"}
    },
    "capray.plotting.drawing.canvas": {
        "wrap_evenly": {"said": "text"},
        "Drawing.title": {"said": "content"},
        "Drawing.text": {"said": "content"},
        "Drawing.go_on": {"said": "content"},
    },
    "capray.plotting.single_trial.transaction_cycle": {
        "draw_transaction_cycle": {"told": "explanation"}
    },
    "capray.plotting.pages.run_page": {"write_run": {"asked": "fault_details"}},
    "capray.plotting.pages.report_sections.trial_section": {
        "trial_section": {"asked": "fault_details"}
    },
    "capray.explaining.trial.story_formatting": {"print_story": _TOLD},
    "capray.explaining.trial.summary": {"summarize_trial": {"asked": "fault_details"}},
    "capray.explaining.trial.faults": {"describe_trial_faults": {"asked": "fault_details"}},
    "capray.addons.searching.counterexample": {
        "make_counterexample": {"said": "complaint"},
        "minimize_counterexample": {"said": "original_complaint"},
    },
    "capray.addons.searching.story_conversion": {
        "story_of": {"said": "description"},
        "name_nodes_by_letter": {"said": "text"},
    },
    "capray.plotting.study_reports.drawing": {"plot_cell_table": {"said": "subtitle"}},
    "capray.sweep.study_framework.study": {"select_names": {"asked": "requested"}},
    "capray.addons.builtin_studies.pbs.study": {
        "add_read_times": {"asked": "requested_times"},
        "setups": {"asked": "requested_times"},
    },
    "capray.experiments.real_servers": {"pad_partition_duration": {"asked": "duration"}},
    "capray.addons.browser.runtime.counterexample_story": {
        "CounterexampleStory.__new__": {"says": "complaint"}
    },
    "capray.addons.choose.recommended_settings": {"Recommendation.__new__": {"said": "advice"}},
    "capray.commands.maintenance.lesson_animation_svg": {
        "LessonFrame.__new__": {"told": "responses"}
    },
    "capray.addons.play.animation.verdict": {
        "ConsistencyViolation.__new__": {"said": "description"},
        "WriteConflict.__new__": {"said": "description"},
    },
    "capray.addons.play.prose.transaction_outcomes": {
        "TransactionOutcome.__new__": {"told": "summary"}
    },
    "capray.addons.play.site.mitigations": {
        "MitigationCell.__new__": {"said": "result"},
        "MitigationTable.__new__": {"says": "summary"},
    },
    "capray.plotting.headline_figure.by_duration": {"PanelLine.__new__": {"said": "tooltip"}},
    "capray.plotting.pages.html": {
        "Status.__new__": {"said": "message"},
        "page_text": {"said": "overline"},
    },
    "capray.explaining.violation.requests": {
        "RequestLine.__new__": {"asked": "invocation"},
        "NarratedRequest.__new__": {"guilty": "highlighted"},
    },
    "capray.explaining.violation.linearizability": {
        "Explanation.__new__": {"guilty": "highlighted"}
    },
    "capray.explaining.trial.request_tallies": {"OutcomeRow.__new__": {"asked": "requests"}},
    "capray.plotting.points.summary_by_side": {"OutcomeShares.__new__": {"asked": "has_requests"}},
    "capray.scenario.fault_kinds.base": {
        "FaultWording.__new__": {"said": "clause"},
        "FaultTemplate.__new__": {"said": "description"},
    },
    "capray.addons.builtin_studies.kafka_cuts.real_data": {
        "FaultCase.__new__": {"says": "description"},
        "ClientTopicConfig.__new__": {"says": "description"},
    },
    "capray.addons.builtin_studies.mongodb.real_data": {
        "MeasurementSource.__new__": {"says": "description"}
    },
    "capray.addons.builtin_studies.partial_partition.outcomes": {
        "Shape.__new__": {"said": "source_name"}
    },
    "capray.addons.why.narrate_events": {"NarratedEvent.__new__": {"said": "description"}},
}


def accept_old_arguments(module: ModuleType) -> None:
    """Let the functions of `module` that the table lists take their old keyword arguments too."""
    for path, renamed in RENAMED_ARGUMENTS[module.__name__].items():
        class_name, _, name = path.rpartition(".")
        owner = getattr(module, class_name) if class_name else module
        _wrap_function(owner, name, renamed)
        if name == "__new__":  # A named tuple also takes the names of its fields in `_replace`.
            _wrap_function(owner, "_replace", renamed)


def _wrap_function(owner: Any, name: str, renamed: dict[str, str]) -> None:
    """Make a function of a module or class accept the old keywords, under each of its names."""
    function = vars(owner)[name]
    wrapper = _translate_keywords(function, renamed)
    for alias in [key for key, value in vars(owner).items() if value is function]:
        setattr(owner, alias, wrapper)


def _translate_keywords(function: Any, renamed: dict[str, str]) -> Any:
    @wraps(function)
    def call(*args: Any, **keywords: Any) -> Any:
        if not keywords:
            return function(*args)
        current = {renamed[old]: keywords.pop(old) for old in renamed if old in keywords}
        return function(*args, **keywords, **current)

    # Otherwise `inspect.signature` would report that the function rejects the old names.
    del call.__wrapped__
    return call
