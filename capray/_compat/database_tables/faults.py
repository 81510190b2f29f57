"""The tables that described the kinds of faults before each kind described itself."""

from capray.addons.html_page import PAGE, POLICY
from capray.addons.searching.generate import FAULTS as _SEARCHED
from capray.addons.searching.generate import _of_kind
from capray.replica import SECOND
from capray.scenario.fault_kinds import KINDS, FaultKind
from capray.scenario.named_faults import KINDS as _NAMED

__all__ = ["PAGE", "POLICY"]

S = SECOND
WORDS, OTHER = {name: kind.wording for name, kind in KINDS.items()}, FaultKind.wording
FAULT_NOUNS = FAULTS = {name: words.noun for name, words in WORDS.items()}
BEGUN = {name: words.of(name).begun.replace("{who}", "{}") for name, words in WORDS.items()}
ENDED = {name: words.of(name).ended.replace("{who}", "{}") for name, words in WORDS.items()}
GROUPS = {name: kind.guarantee_group for name, kind in KINDS.items() if kind.guarantee_group}
IN_TIME = {name for name, kind in KINDS.items() if not kind.can_delay_responses}
OWN_TIMING = {name: fault.own_timing for name, fault in _NAMED.items() if fault.own_timing}
BREAKS = ("crash", "crash-host", "pause", "unplug", "slow", "skew", "wipe")
CRASHES, OFTEN = ("crash-host", "crash-process"), {"cut": 4, "crash": 3}
BLOWS = {
    name: blows
    for name, kinds in _SEARCHED.items()
    if (blows := tuple(_of_kind(kind, it) for kind in kinds for it in kinds[kind].on_leader))
}
