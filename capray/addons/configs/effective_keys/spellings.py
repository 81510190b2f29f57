"""Apply a key only if it is spelled as its database requires.

The reader finds a key by its letters and digits, because flags, variables and files spell the same
key differently. A server is stricter. For example, Patroni silently ignores `synchronous-mode`, so
applying that key would simulate a safer cluster than the real one. Other servers refuse to start,
which is why a misspelled key also leaves the answer unconfirmed.

Keys are case-sensitive for Cassandra, Kafka, Patroni, Riak, ZooKeeper and MySQL's options.
"""

import re
from functools import cache

from capray.addons.configs.cluster import Draft
from capray.addons.configs.entries import Entry, Section, normalize
from capray.addons.configs.products import formats
from capray.addons.configs.values import keys_by_name
from capray.policies.common.render_config_files import config_files, config_keys

_VARIABLE = re.compile("[A-Z0-9_]+")


def drop_misspelled_keys(policy: str, draft: Draft) -> None:
    """Remove the entries with a misspelled key, and report each key that `--set` does not give."""
    for section in draft.sections:
        kept = []
        for entry in section.entries:
            name = _correct_spelling(policy, entry, section)
            if not name:
                kept.append(entry)
                continue
            settings = {key.setting for key in keys_by_name(policy).get(normalize(name), ())}
            if draft.overridden.isdisjoint(settings):
                draft.report(name, reason=f"{name} is misspelled in {entry.file}")
        section.entries = kept


def _correct_spelling(policy: str, entry: Entry, section: Section) -> str:
    """Return the database's name of an entry's key if the entry misspells it, and otherwise ""."""
    name = _names(policy).get(entry.names[1])
    if not name or not entry.place or section.kind == "variables":
        return ""  # A default needs no check, and the user is free to name an Ansible variable.
    if section.kind == "code" and (entry.key != entry.place.key or entry.place.form == "env"):
        return ""  # The application translates its own key for the client library.
    if entry.place.form == "flags" and re.fullmatch(formats()[policy].launcher_flags, entry.key):
        return ""  # A launcher likewise translates its own flags for the server.
    if _is_variable(entry, section) and entry.file not in config_files(policy):
        return name if _is_misspelled_variable(policy, entry, name) else ""
    if entry.place.form != "flags" and entry.key == formats()[policy].file_spellings.get(name):
        return ""
    fold = formats()[policy].fold_key
    return name if fold(entry.key) != fold(name) else ""


def _is_variable(entry: Entry, section: Section) -> bool:
    """Return whether an entry has the name of a variable, and stands where variables are set."""
    place = entry.place
    if not (place and (entry.prefix or _VARIABLE.fullmatch(entry.key))):
        return False
    if place.form == "mapping":
        return place.resource == "ConfigMap"
    if section.kind == "container":  # A command may write its lines into an environment file.
        return place.form in ("env", "lines")
    is_script = section.kind == "file" and not section.homes
    return place.form == "env" or (is_script and place.form != "flags")


def _is_misspelled_variable(policy: str, entry: Entry, name: str) -> bool:
    """Return whether a variable reaches the server, but has other words than the key `name`.

    An example is ETCD_PREVOTE. The images' own rules decide about other variables, and about keys
    such as `tickTime`, whose words each image separates in its own way.
    """
    images = formats()[policy].images
    if not (name.islower() and any(re.fullmatch(it.variables, entry.key) for it in images)):
        return False
    return re.split("[._-]", entry.key[entry.prefix :].lower()) != re.split("[._-]", name)


@cache
def _names(policy: str) -> dict[str, str]:
    """Return each current or former name of a modelled key, by its normalized form."""
    names = [name for key in config_keys(policy) for name in (key.name, *key.line.names)]
    return {normalize(name): name for name in (*names, *formats()[policy].derived_keys)}
