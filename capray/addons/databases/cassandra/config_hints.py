"""Read the keys of Cassandra's hints that have no line of their own in the table of keys.

The conditions under which a coordinator stores no hint are those of StorageProxy.shouldHint.
"""

import re
from collections.abc import Set as AbstractSet

from capray.addons.configs.cluster import Draft
from capray.addons.configs.effective_keys.servers import list_servers

DISABLED = "hinted_handoff_disabled_datacenters"
SIZE_LIMIT = "max_hints_size_per_host"
THROTTLE = ("hinted_handoff_throttle", "hinted_handoff_throttle_in_kb")
_UNITS = {"": 2**10, "KiB": 2**10, "MiB": 2**20, "GiB": 2**30}


def apply_hints(draft: Draft, datacenters: AbstractSet[str]) -> None:
    """Apply or report the limits on hints. `datacenters` has "" for a name that is unknown."""
    _apply_throttle(draft)
    if "hinted_handoff" in draft.overridden or draft.settings.get("hinted_handoff") is False:
        return
    if re.search("[1-9$]", draft.value(SIZE_LIMIT)):
        draft.report(SIZE_LIMIT, reason=f"the model stores hints beyond {SIZE_LIMIT}")
    lists = [
        {e.value: e for e in server.entries if e.value and DISABLED in (e.key, *e.parents)}
        for server in list_servers("cassandra", draft)
    ]
    named = {name for own in lists for name in own}
    is_unknown = any(not name or "$" in name for name in (*named, *datacenters))
    if all(datacenters <= own.keys() for own in lists):
        draft.apply("hinted_handoff", False, lists[0][min(datacenters)], DISABLED)
        draft.not_modelled = [key for key in draft.not_modelled if key != DISABLED]
    elif named and (is_unknown or named & datacenters):
        draft.report(DISABLED, reason=f"the model stores hints for the data centers in {DISABLED}")


def _apply_throttle(draft: Draft) -> None:
    entry = draft.entry(*THROTTLE)
    if entry is None or draft.is_set("hinted_handoff_throttle_bytes"):
        return
    size = re.fullmatch("([0-9]{1,10})([KMG]iB|)", entry.value)
    if size and len({one.value(*THROTTLE) for one in list_servers("cassandra", draft)}) == 1:
        rate = int(size[1]) * _UNITS[size[2]]
        draft.apply("hinted_handoff_throttle_bytes", rate, entry, THROTTLE[0])
    else:
        draft.report(THROTTLE[0], is_unsafe=False)
