"""Sort a product's keys into four groups: used, not modelled, unreadable and ignored."""

import re

from capray.addons.configs.cluster import Draft
from capray.addons.configs.entries import Entry, Section, normalize
from capray.addons.configs.premise import EFFECTIVE_SETTINGS
from capray.addons.configs.products import formats
from capray.addons.configs.values import (
    UnmodelledValue,
    UnreadableValue,
    convert_value,
    is_same_value,
    keys_by_name,
    parse_boolean,
)
from capray.policies.common.render_config_files import ConfigKey, config_keys

Occurrences = list[tuple[Section, Entry]]


def convert_entries(policy: str, draft: Draft) -> list[Entry]:
    """Convert the draft's entries to settings, and return the entries that are of no concern.

    A key that depends on a switch is skipped unless that switch is on. A key with a `Harm` is
    returned too, because only the completed cluster decides whether the key matters.
    """
    product, index = formats()[policy], keys_by_name(policy)
    occurrences: dict[str, Occurrences] = {}  # The entries of each key, by the key's main name.
    others = []
    for section in draft.sections:
        reasons: dict[tuple[str, tuple[str, ...]], str] = {}
        unmodelled: dict[tuple[str, tuple[str, ...]], str] = {}  # The last value at each place.
        for entry in section.entries:
            keys = next((index[name] for name in entry.names if name in index), None)
            if keys is None or not (entry.value or any(k.fixed and not k.spelling for k in keys)):
                key = unmodelled_key(policy, entry)
                if entry.value and key and key not in product.harms:
                    unmodelled[key, entry.parents] = entry.value
                elif entry.value:
                    others.append(entry)
                continue
            place = (keys[0].setting, entry.parents)
            if product.ignores and place not in reasons:
                reasons[place] = product.ignores(entry, section, keys[0].setting)
            if reason := reasons.get(place):
                draft.notes.append(f"{keys[0].name} in {entry.file} is ignored, because {reason}.")
            else:
                occurrences.setdefault(_main_name(keys[0]), []).append((section, entry))
        for (key, _), value in unmodelled.items():
            modelled = product.not_modelled[key]
            if not isinstance(modelled, str) or not is_same_value(value, modelled):
                draft.report(key, key not in product.harmless.split())
    for found in occurrences.values():
        found.sort(key=lambda pair: pair[1].place is not None)  # Defaults come first.
    for name in dict.fromkeys(map(_main_name, config_keys(policy))):
        needed = index[name][0].line.needs
        switches = occurrences.get(normalize(needed), [])
        is_on = not needed or (switches and parse_boolean(switches[-1][1].value))
        if name in occurrences and is_on:
            _apply_key(policy, index[name], occurrences[name], draft)
    return others


def list_other_keys(policy: str, draft: Draft, entries: list[Entry]) -> tuple[list[str], int]:
    """Return the names of the ignored keys that the product knows, and the number of other keys.

    The names come from the format and never from a file, in which a word of a secret can look like
    a key.
    """
    known, consulted = formats()[policy].known, set(map(normalize, draft.consulted))
    listed = {
        entry.names: unmodelled_key(policy, entry)
        or known.get(entry.names[0], known.get(entry.names[1], ""))
        for entry in entries
        if consulted.isdisjoint(entry.names)
    }
    names = list(listed.values())
    return sorted(set(names) - {"", *draft.not_modelled}), names.count("")


def _main_name(key: ConfigKey) -> str:
    return normalize(key.name or key.line.template)


def _rank(section: Section) -> tuple[str, bool]:
    """Return what is equal for two sections of which neither overrides the other by a rule."""
    return section.kind, section.role == "override"


def unmodelled_key(policy: str, entry: Entry) -> str:
    """Return the key of `not_modelled` that an entry has or stands below, or else ""."""
    product = formats()[policy]
    for name in (*entry.names, entry.parent + entry.names[0]):
        if name in product.unmodelled:
            return product.unmodelled[name]
    blocks = [product.unmodelled.get(normalize(parent), "") for parent in entry.parents]
    return next((key for key in blocks if key and product.not_modelled[key] is None), "")


def _apply_key(policy: str, keys: list[ConfigKey], found: Occurrences, draft: Draft) -> None:
    """Apply the last of a key's entries, and say so if the entries disagree."""
    product, entry = formats()[policy], found[-1][1]
    name = keys[0].name if keys[0].name not in ("", "monitor") else keys[0].setting
    is_overridden = not draft.overridden.isdisjoint(key.setting for key in keys)
    try:
        text = product.spell(keys[0], entry.value) if product.spell else entry.value
        if text is None:
            return
        setting, value = convert_value(policy, keys, text)
    except UnmodelledValue:
        if not is_overridden:
            draft.report(name, name not in product.harmless.split())
        return
    except UnreadableValue:
        if not is_overridden:
            draft.unreadable.append(name)
        return
    draft.apply(setting, value, entry, name)
    draft.applied.append(entry)
    if type(value) is int and re.fullmatch(r"[0-9]+\.[0-9]*[1-9][0-9]*", text):
        draft.notes.append(f"{name} is rounded to {value}, because the model takes a whole number.")
    given = [(section, one) for section, one in found if one.place]
    if is_overridden or all(is_same_value(one.value, entry.value) for _, one in given):
        return
    draft.notes.append(f"{name} has several values, and the last one (in {entry.file}) is used.")
    alike = [pair for pair in given if _rank(pair[0]) == _rank(found[-1][0])]
    last_values = {id(section): one.value for section, one in alike}.values()
    if all(is_same_value(other, entry.value) for other in last_values):
        return
    # The values may belong to different servers, which the model cannot tell apart.
    draft.disputed_settings.add(setting)
    # The server with the other value may be the one that loses writes.
    is_unsafe = not keys[0].unit and name not in product.harmless.split()
    if is_unsafe or name in product.affects_outages:
        draft.report(name, is_unsafe, reason=f"the servers do not all have the same {name}")
    else:
        draft.guess(EFFECTIVE_SETTINGS, f"the last value of {name} applies to every server")
