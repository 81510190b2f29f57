"""`Premise`, which declares a fact that decides the answer and that configuration files often lack.

A database lists its premises in `ConfigFormat.premises`. A premise is open until an option of the
user's or an explicit value in the files settles it, so a reader that overlooks something can only
make `--require` fail. A format calls `Draft.settle` if it has found such a value, and `Draft.guess`
if it had to choose. `table_of_faults/open_premises.py` applies the result to the conditions.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass

from capray.addons.configs.cluster import NODES, Draft, Metrics, PremiseStatus, StatedPremise
from capray.common.theme import format_count
from capray.errors import show_us
from capray.policies import load
from capray.policies.common.render_config_files import format_value
from capray.scenario.parse_settings import fields_of

TOPOLOGY = "topology"
FAILOVER = "failover-tool"
COORDINATION = "coordination"
READS = "reads"
RELEASE = "release"
IMAGE_SCRIPTS = "image-scripts"
EFFECTIVE_SETTINGS = "effective-settings"


@dataclass(frozen=True)
class Premise:
    """A fact about the real cluster on which the simulation relies.

    Attributes:
        name: The name with which the user accepts the premise.
        claim: What is simulated, as a clause that follows "that", or a function that returns such a
            clause. A setting's name in braces stands for its simulated value.
        command: The command that shows the truth on a real server, or the place that does.
        remedy: How the user settles the premise, as a clause in the imperative. It can have names
            in braces too.
        settings: The settings that settle the premise if the user or a key gives each of them.
        affects: The metrics that can differ if the premise is false.
        applies: A function that returns whether a completed draft relies on the premise.
        options: A function that returns the simulated value of those `settings` whose default
            depends on the cluster, and of any further setting that belongs to the claim. It returns
            None if no value of the settings says what is simulated.
    """

    name: str
    claim: str | Callable[[Draft], str]
    command: str
    remedy: str = ""
    settings: tuple[str, ...] = ()
    affects: Metrics = "all"
    applies: Callable[[Draft], bool] = lambda draft: True
    options: Callable[[Draft], Mapping[str, object] | None] = lambda draft: {}


def has_several_nodes(draft: Draft) -> bool:
    """Return whether the cluster has more than one node."""
    return draft.nodes > 1


def coordinator_options(setting: str) -> Callable[[Draft], Mapping[str, object] | None]:
    """Return `Premise.options` for a setting that lists the voters, which are all nodes by default.

    A node in that list can crash, so the setting cannot describe an external service.
    """
    return lambda draft: (
        None if draft.external_nodes else {setting: draft.setting(setting, [*range(draft.nodes)])}
    )


def nodes_premise(command: str) -> Premise:
    """Return the premise on the number of servers, which `command` lists."""

    def claim(draft: Draft) -> str:
        return f"the cluster has {draft.composition or format_count(draft.server_count, 'node')}"

    return Premise(NODES, claim, command, "give the number as in --nodes {nodes}")


def reads_premise(setting: str, values: str, place: str) -> Premise:
    """Return the premise on where clients read, which `setting` selects with one of `values`.

    `place` says where an application makes that choice.
    """
    claim = f"clients read as with {setting}={{{setting}}}"
    remedy = f"give the value with --set {setting}={values}"
    return Premise(READS, claim, place, remedy, (setting,), "reads", has_several_nodes)


def release_premise(
    modelled: str, command: str, remedy: str = "", settings: tuple[str, ...] = ()
) -> Premise:
    """Return the premise on the servers' release, for a policy that models the release `modelled`.

    The other arguments are those of `Premise`.
    """

    def claim(draft: Draft) -> str:
        if not draft.version or "version" in draft.overridden:
            return f"the servers behave like {modelled}"
        version = ".".join(map(str, draft.version))
        return f"the servers have {'the latest release of ' * (len(draft.version) < 3)}version {version}"

    def options(draft: Draft) -> Mapping[str, object] | None:
        return None if any(draft.guesses.get(RELEASE, ())) else {}  # No model fits that release.

    return Premise(RELEASE, claim, command, remedy, settings, options=options)


# These premises depend on the kind of the files, and not on the database.
OF_FILES = (
    Premise(
        IMAGE_SCRIPTS,
        "the scripts of the images, charts and operators change no modelled setting",
        "the settings of a running container",
        "correct any that differs from the simulated one with --set before you accept the premise",
        applies=lambda draft: any(one.nodes or one.image for one in draft.sections),
    ),
    Premise(
        EFFECTIVE_SETTINGS,
        "",
        "the settings of a running server",
        "pass them with --config",
        applies=lambda draft: EFFECTIVE_SETTINGS in draft.guesses,
    ),
)


def state_premises(
    policy: str, premises: Sequence[Premise], draft: Draft, given: Collection[str], dump: str
) -> list[StatedPremise]:
    """Return the premises on which a completed draft relies, with their values and statuses.

    `given` has the names of the settings that the user gives, and `nodes` if the user gives that.
    `dump` is the command that prints the settings of a running server, if the database has one.
    """
    declared = {premise.name for premise in (*premises, *OF_FILES)}
    assert draft.guesses.keys() <= declared, "every guess must leave a declared premise open"
    simulated = _simulated_values(policy, draft)
    stated = []
    for premise in (*premises, *OF_FILES):
        if not premise.applies(draft):
            continue
        status = _status(premise, draft, given)
        own = premise.options(draft)
        values = simulated | {name: format_value(value) for name, value in (own or {}).items()}
        names = () if own is None else (*_option_names(premise), *own)
        claim = premise.claim if isinstance(premise.claim, str) else premise.claim(draft)
        guesses = draft.guesses.get(premise.name, ()) if status == "open" else ()
        clauses = dict.fromkeys(filter(None, [claim.format_map(values), *guesses]))
        stated.append(
            StatedPremise(
                name=premise.name,
                status=status,
                value=", and that ".join(clauses),
                affects=premise.affects,
                command=f"{premise.command} with {dump}"
                if dump and premise in OF_FILES
                else premise.command,
                remedy=premise.remedy.format_map(values),
                options={name: values[name] for name in names if name not in given},
            )
        )
    return stated


def _option_names(premise: Premise) -> tuple[str, ...]:
    """Return the settings that together settle a premise, or `nodes` for the number of servers."""
    return (NODES,) if premise.name == NODES else premise.settings


def _status(premise: Premise, draft: Draft, given: Collection[str]) -> PremiseStatus:
    """Return what settles a premise. An option outweighs a guess, and a guess any other sign."""
    settings = set(_option_names(premise))
    if settings and settings.issubset(given):
        return "option"
    if premise.name in draft.guesses:
        return "open"
    explicit = draft.stated.keys() - draft.disputed_settings - draft.unread_settings
    has_keys = settings and settings <= {*given, *explicit}
    return "files" if has_keys or premise.name in draft.settled else "open"


def _spell_default(name: str, default: object) -> object:
    """Return a setting's default, with a unit if the setting is a duration."""
    if name.endswith("_us") and isinstance(default, int):
        return show_us(default) if default else "0s"
    return default


def _simulated_values(policy: str, draft: Draft) -> dict[str, str]:
    """Return the value of each of the policy's settings and of `nodes`, as the options take it."""
    defaults = {
        name: _spell_default(name, field.default)
        for name, field in fields_of(load(policy).Settings).items()
    }
    values = {**defaults, **draft.settings, **draft.overrides}
    values[NODES] = draft.server_count
    return {name.removesuffix("_us"): format_value(value) for name, value in values.items()}
