"""Report the keys with a declared `Harm` whose values are harmful in the given cluster."""

from __future__ import annotations

from collections.abc import Mapping

from capray.addons.configs.cluster import Draft
from capray.addons.configs.effective_keys.conversion import unmodelled_key
from capray.addons.configs.products import formats


def report_harmful_keys(policy: str, draft: Draft, unread: Mapping[str, str]) -> None:
    """Report each key that has a harmful value in the completed draft, with the key's effect.

    `unread` names the lines in which a key may get a harmful value that no parser has read.
    """
    harmful = _keys_with_harmful_values(policy, draft)
    for key, harm in formats()[policy].harms.items():
        if (key in harmful or key in unread) and (harm.when is None or harm.when(draft)):
            subject = key if key in harmful else f"{unread[key]} may set {key}, which"
            affects = harm.affects | harm.also_affects(draft) if harm.also_affects else harm.affects
            draft.report_effect(key, f"{subject} {harm.effect}", affects)


def _keys_with_harmful_values(policy: str, draft: Draft) -> set[str]:
    """Return the keys that have a harmful value in any section.

    No section overrides another here, because the sections may belong to different servers.
    """
    harms, found = formats()[policy].harms, set()
    for section in draft.sections:
        values: dict[tuple[str, tuple[str, ...]], list[str]] = {}
        for entry in section.entries:
            if (key := unmodelled_key(policy, entry)) in harms:
                earlier = values.get((key, entry.parents), []) if harms[key].is_repeatable else []
                values[key, entry.parents] = [*earlier, entry.value]
        found |= {key for (key, _), own in values.items() if not all(map(harms[key].is_safe, own))}
    return found
