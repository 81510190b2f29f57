"""Add steps and prices to the lines of a change, for `capray run --config` and `capray choose`.

A simulation confirms settings on a new cluster, but the user changes one that runs and has data.
The instructions therefore also say which lines a test has applied to a running real server.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence

from capray.addons.choose.recommended_settings import ConfigSnippet
from capray.addons.configs.advice import Change, Settings, advice_of, format_version
from capray.addons.configs.advice.checked_lines import NO_LINES, CheckedLines
from capray.addons.configs.advice.placed_lines import place_changes
from capray.addons.configs.cluster import ClusterConfig
from capray.common.theme import join_names
from capray.policies.common.render_config_files import format_value

CHECKS = {
    "passed": "In capray's own reader, a copy of your files with these lines gave the same settings.",
    "untested": "Not all of these lines can be tested on your files, so check them before use.",
    "failed": "capray found no lines that give your files these settings, so make the change yourself.",
}


def explain_change(
    config: ClusterConfig, settings: Settings, checked: CheckedLines
) -> ConfigSnippet:
    """Return the lines for `settings` with their steps, their prices and how they were tested."""
    if NO_LINES in checked.lines:
        remedy = "The simulation assumes newer servers, so upgrade yours before this change."
        return ConfigSnippet("", checked.lines, testing=remedy, untried=tuple(settings))
    advice = advice_of(config.policy)
    changes = place_changes(config, settings)
    # An operator restarts or reloads its servers by itself.
    files = [
        it.file
        for it in changes
        if not (it.place and it.place.form == "mapping" and it.place.resource)
    ]
    steps = [*_look_up(advice.steps, settings), *map(advice.file_steps.get, files)]
    untried = _distinct(it.setting for it in changes if not advice.is_tried(it, config))
    testing = list(_describe_real_tests(advice.tried_on, changes, untried))
    if config.places or config.homes or config.used:
        testing.append(CHECKS[checked.check])
        steps += _describe_needed_versions(config, settings)
    return ConfigSnippet(
        title="",
        files=checked.lines,
        steps=_distinct(steps),
        prices=_distinct(_look_up(advice.prices, settings)),
        testing=" ".join(testing),
        untried=untried,
    )


def _describe_needed_versions(config: ClusterConfig, settings: Settings) -> Iterator[str]:
    """Yield a sentence for each setting that old servers lack, if the files give no version."""
    advice = advice_of(config.policy)
    for name, value in settings.items():
        needed = advice.needed_version(name, value, config)
        if needed and not advice.server_version(config):
            yield (
                f"Check your servers' version, because {name}={value} needs "
                f"{format_version(needed)} or later."
            )


def _look_up(sentences: Mapping[str, str], settings: Settings) -> Iterator[str]:
    """Yield the sentence for each setting's value, or else the one for any value of the setting."""
    for name in settings:
        value = format_value(settings[name])
        sentence = sentences.get(f"{name}={value}", sentences.get(name, ""))
        # A duration has a space before its unit, except in an option that the user may copy.
        spaced = re.sub(r"(?<=\d)(?=[a-z]+$)", " ", value)
        yield sentence.replace("={value}", f"={value}").replace("{value}", spaced)


def _distinct(texts: Iterable[str | None]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(filter(None, texts)))


def _describe_real_tests(
    server: str, changes: Sequence[Change], untried: Sequence[str]
) -> Iterator[str]:
    """Yield sentences on which of the changes were tried on the real `server`."""
    tried = [change for change in changes if change.setting not in untried]
    if not tried:
        yield "This change is untried on a real server."
        return
    if untried:
        yield f"The change of {join_names(list(untried))} is untried on a real server."
    subject = "The other kinds of change were" if untried else "This kind of change was"
    is_translated = any(change.place and change.place.form != "lines" for change in tried)
    limit = ", but not through an image, a chart or an operator" if is_translated else ""
    yield f"{subject} tried on a running {server} server with data{limit}."
