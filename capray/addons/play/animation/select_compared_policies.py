"""Choose the databases that the player shows side by side.

The databases come from a story file and its variants, from the built-in lesson, or from the
policies and `--set` options of the command line. The result is a `PlayerSession`, in which each
database has a title that distinguishes it from the others.
"""

from collections.abc import Mapping, Sequence
from importlib.resources import files
from pathlib import Path
from typing import Any

from msgspec.structs import asdict, replace

from capray.addons.play.animation.player_session import PlayerSession, Store
from capray.addons.play.site.incidents import incidents
from capray.errors import invalid_value, show_us
from capray.policies import load
from capray.policies.display_names import database_name, policy_name
from capray.policies.profiles import registered_profile
from capray.scenario.parse_settings import fields_of
from capray.scenario.scenario import Scenario, from_dict
from capray.scenario.stories.story import apply_variant, story_from_dict, variants_of
from capray.scenario.toml_format import read_toml
from capray.scenario.transaction_clients import PREFIX, application_settings_by_host

LESSON_NODES = 3
MOST_NODES = 30  # More nodes do not fit in the player's ring layout.


def build_session_from_file(
    file: Path | None,
    policies: Sequence[str],
    settings: Sequence[str],
    overrides: Mapping[str, Any],
    variant: str = "",
) -> PlayerSession:
    """Choose the databases and the steps that `capray play` shows, and return them as a
    `PlayerSession`.

    The player shows the story in `file`, or the lesson if `file` is None, beside those variants
    that have the same steps. If `variant` is given, only that variant is shown. Any `policies`
    replace the story's databases, `settings` are the `--set` options, and `overrides` replaces the
    story's fields. Raise InputError for invalid input.
    """
    raw = {**(lesson() if file is None else read_toml(file)), **overrides}
    session = build_session_from_dict(raw, policies, settings, variant, is_lesson=file is None)
    incident = incidents().get(file.stem) if file is not None else None
    if incident and not (policies or settings):
        names = dict(zip(("", *raw.get("variants", {})), incident.columns))
        shown = (variant,) if variant else ("", *session.variants)
        session.stores = tuple(
            replace(store, title=names[name]) for store, name in zip(session.stores, shown)
        )
    return session


def build_session_from_dict(
    raw: dict[str, Any],
    policies: Sequence[str] = (),
    settings: Sequence[str] = (),
    variant: str = "",
    is_lesson: bool = False,
) -> PlayerSession:
    """Choose the databases and the steps that the player shows for a story in parsed TOML, and
    return them as a `PlayerSession`. The options are those of `build_session_from_file`. Raise
    InputError for invalid input.
    """
    raw = dict(raw)
    if variant:
        raw = apply_variant(raw, variant)
    if is_lesson and (
        raw.get("nodes", LESSON_NODES) != LESSON_NODES or any(map(_is_log, policies))
    ):
        _clear_lesson(raw)
    # A variant with its own steps is a different story, so it cannot be shown side by side.
    variants = {name: v for name, v in variants_of(raw).items() if "steps" not in v}
    raw.pop("variants", None)
    if policies:
        if is_lesson:  # The lesson's settings apply only to its own policy.
            raw.pop("settings", None)
        variants = _with_policies(raw, policies)
    for pair in settings:
        _apply_setting([raw, *variants.values()], pair)
    whole = {**raw, "variants": variants}
    names = [raw.get("policy", "zookeeper"), *variants]
    plain = [raw, *(apply_variant(whole, name) for name in variants)]
    stores = _retitle_by_difference(
        [_build_store(name, story) for name, story in zip(names, plain)]
    )
    return PlayerSession(stores, _lines(raw.get("steps", "")), variants)


def _retitle_by_difference(stores: list[Store]) -> list[Store]:
    """Retitle several configurations by what distinguishes them, if all have the same policy.

    The title is the configuration's display name if those names differ, and otherwise names the
    single setting that differs. If neither distinguishes them, the titles stay unchanged.
    """
    scenarios = [store.story.scenario() for store in stores]
    if len(stores) < 2 or len({scenario.policy for scenario in scenarios}) > 1:
        return stores
    names = [
        database_name(scenario.policy, asdict(scenario.policy_settings), scenario.nodes, plain=True)
        for scenario in scenarios
    ]
    if len(set(names)) == len(stores):
        return [replace(store, title=name) for store, name in zip(stores, names)]
    values = [_settings_of(scenario) for scenario in scenarios]
    differ = [
        name for name in values[0] if len({str(settings.get(name)) for settings in values}) > 1
    ]
    if len(differ) != 1:
        return stores
    (name,) = differ
    titled = []
    for store, scenario, settings in zip(stores, scenarios, values):
        value = settings.get(name)
        difference = name.removeprefix(PREFIX).removesuffix("_us").replace("_", " ")
        if isinstance(value, bool):
            difference = f"with {difference}" if value else f"without {difference}"
        else:
            shown = show_us(value) if name.endswith("_us") and isinstance(value, int) else value
            difference = f"with {difference} {shown}"
        title = f"{policy_name(scenario.policy, scenario.nodes, plain=True)} {difference}"
        titled.append(replace(store, title=title))
    return titled if len({store.title for store in titled}) == len(stores) else stores


def _settings_of(scenario: Scenario) -> dict[str, Any]:
    """Return a scenario's policy settings together with those of its first transaction client."""
    first = [*application_settings_by_host(scenario).values()][:1]
    own = {PREFIX + name: value for how in first for name, value in asdict(how).items()}
    return asdict(scenario.policy_settings) | own


def _is_log(policy: str) -> bool:
    """Return whether the policy models an append-only log, such as Kafka."""
    return from_dict({"policy": policy}).keeps_logs


def _clear_lesson(raw: dict[str, Any]) -> None:
    """Remove the lesson's steps and node names from the story `raw`, turn off its workload, and
    keep its databases. The lesson's text does not apply to a log or to a cluster of another size.
    """
    del raw["names"], raw["steps"]
    raw.setdefault("nodes", LESSON_NODES)
    raw |= {"story": f"{raw['nodes']} machines", "workload": {"rate": 0}}


def _with_policies(raw: dict[str, Any], policies: Sequence[str]) -> dict[str, Any]:
    """Make the first policy the story's policy in `raw`, and return the others as variants."""
    if raw.get("policy") != policies[0]:
        raw |= {"policy": policies[0], "settings": {}}
    variants: dict[str, Any] = {}
    for number, policy in enumerate(policies[1:], 2):
        name = policy if policy not in policies[: number - 1] else f"{policy}-{number}"
        variants[name] = {"policy": policy, "settings": {}}
    return variants


def lesson() -> dict[str, Any]:
    """Return the parsed story of the lesson, which `capray play` shows by default."""
    return read_toml(Path(str(files("capray.addons.play") / "lesson.toml")))


def _lines(steps: str | Sequence[str]) -> list[str]:
    return [
        line
        for text in ([steps] if isinstance(steps, str) else steps)
        for line in text.splitlines()
    ]


def _build_store(name: str, plain: dict[str, Any]) -> Store:
    story = story_from_dict(plain)
    if story.nodes > MOST_NODES:
        raise invalid_value(
            "nodes", story.nodes, f"at most {MOST_NODES}, so that they fit in a ring"
        )
    settings = ", ".join(f"{key}={value}" for key, value in story.setup.get("settings", {}).items())
    return Store(
        title=policy_name(name, story.nodes, plain=True),
        about=settings,
        story=story,
        decides=registered_profile(plain.get("policy", "zookeeper")).conflict_winner,
    )


def _apply_setting(sides: Sequence[dict[str, Any]], pair: str) -> None:
    """Apply one `--set` option to the stories in `sides`.

    `KEY=VALUE` changes every database that has the setting, and `2.KEY=VALUE` changes only the
    second database. `transactions.KEY` names a setting of the application. Raise InputError if no
    database has the setting.
    """
    name, equals, value = pair.partition("=")
    of_application, name = PREFIX in name, name.replace(PREFIX, "", 1)
    number, dot, rest = name.partition(".")
    if not equals or not name or (dot and not number.isdecimal()):
        raise invalid_value(
            "--set", pair, "KEY=VALUE, or 2.KEY=VALUE for the second database alone"
        )
    chosen = sides if not dot else sides[int(number) - 1 : int(number)]
    key = (rest if dot else name).replace("-", "_")
    table = "transactions" if of_application else "settings"
    matching = [
        story
        for story in chosen
        if of_application or _has_setting(story.get("policy", "zookeeper"), key)
    ]
    if not matching:
        raise invalid_value(
            "--set", pair, "a setting of a database that is shown; capray policies lists them"
        )
    for story in matching:
        story[table] = {**story.get(table, {}), key: value}


def _has_setting(policy: str, key: str) -> bool:
    fields = fields_of(load(policy).Settings)
    return key in fields or f"{key}_us" in fields
