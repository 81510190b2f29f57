"""The old names of renamed parameters of the functions and methods of version 0.1.0.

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
    "capray.policies.cassandra.conditions": {"with_expiry": {"asked": "value_and_ttl"}},
    "capray.policies.zookeeper.zab_messages": {"is_majority_mask": {"voters": "server_mask"}},
    "capray.policies.zookeeper.replica": {"ZooKeeper.is_quorum": {"voters": "server_mask"}},
    "capray.commands.terminal.compare_output": {"print_versus": _TOLD},
    "capray.report.pages.comparison_page": {"comparison_section": _TOLD, "write_comparison": _TOLD},
    "capray.report.prose.comparison": {
        "NarratedComparison.__new__": {"cut": "partition", "ran": "scope", "said": "headline"}
    },
    "capray.browser.runtime.worker": {"Worker.ask": {"cast": "spec"}},
    "capray.play.animation.bank_accounts": {
        "accounts_snapshot_time_us": _FILM,
        "add_transactions_to_animation": _FILM,
    },
    "capray.play.animation.player_session": {"with_steps": _SETUP},
    "capray.play.animation.remote_clients": {
        "AnimatedClient.__init__": {"stands": "servers_used", "ails": "outages"},
        "build_animated_clients": {"stands": "servers_used"},
    },
    "capray.play.animation.select_compared_policies": {"build_session_from_file": _SETUP},
    "capray.play.animation.snapshot": {"Instant.__init__": _FILM, "has_locks": _FILM},
    "capray.play.player_requests": {"handle_page_request": _STAGE},
    "capray.choose.question": {
        "enumerate_candidates": _ASKED,
        "fill_question_defaults": _ASKED,
        "format_run_command": _ASKED,
        "split_by_cluster": _ASKED,
    },
    "capray.report.figures.violation": {
        "draw_violation": {"told": "explanation"},
        "write_violation_figure": {"told": "explanation"},
    },
    "capray.play.prose.explain_response": {
        "describe_node_status": _DOING,
        "describe_suspected_nodes": _DOING,
        "explain_failure": _SAYS | _DOING,
        "explain_from_prior_status": _SAYS | _DOING,
        "explain_missing_quorum": _DOING,
        "explain_success": _SAYS | _DOING,
        "simplify_terms": _SAYS,
        "to_past_tense": _SAYS,
    },
    "capray.play.server": {"Server.__init__": _STAGE},
    "capray.play.site.machines_svg": {
        "MachinesDrawing.__init__": _CAST,
        "draw_machines": _FILM | _CAST,
        "machines_svg": _FILM | _CAST,
    },
    "capray.play.site.share_card": {
        "Card.draw_event": _MOMENT,
        "pick_key_events": _MOMENTS,
        "worst_event_index": _MOMENTS,
    },
    "capray.play.site.story_events": {"is_busy": _FILM, "verdict_cell": _FILM},
    "capray.play.site.story_page": {"render_event_row": _MOMENT},
    "capray.why.reseeded_trial_forks": {
        "ForkRunner.run_forks": {"moment": "at", "lucks": "fork_seeds"}
    },
    "capray.why.root_cause_search": {"RootCauseSearch.__init__": {"branches": "forks"}},
}


def accept_old_arguments(module: ModuleType) -> None:
    """Let the functions of `module` that the table lists take their old keyword arguments too."""
    for path, renamed in RENAMED_ARGUMENTS[module.__name__].items():
        class_name, _, name = path.rpartition(".")
        owner = getattr(module, class_name) if class_name else module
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
