"""Select configurations of a sweep by the words of the option `--policy`.

A word is a label, a display name, a policy, or a class of the CAP theorem (`CAP_CLASSES`). No
single trial can show such a class, so a configuration declares it, as in `about={"cap": "CP"}`.
"""

from collections.abc import Iterable, Mapping, Sequence

from msgspec.structs import replace

from capray.common.vocabulary import nearest_names
from capray.errors import InputError, ask_if_meant, invalid_value
from capray.policies import POLICIES, entry_point_policies
from capray.sweep.grid import Sweep, Variant

CAP_CLASSES = ("ca", "cp", "ap")


def cap_class_of(variant: Variant) -> str:
    """Return the CAP class that a configuration declares, such as "cp", or "" if it has none."""
    return str(variant.about.get("cap", "")).lower()


def without_cap_class(variant: Variant) -> Variant:
    """Return a copy of a configuration whose declared CAP class, such as "CP", is set to "".

    This is for a configuration whose settings were changed, so that the class may no longer hold.
    The key `cap` stays in `about`, so the configuration still counts as one of the CAP examples.
    """
    return (
        replace(variant, about={**variant.about, "cap": ""}) if cap_class_of(variant) else variant
    )


def matching_variants(
    variants: Sequence[Variant], word: str, sizes: Sequence[int] = ()
) -> list[Variant]:
    """Return the configurations that `word` names.

    Case is ignored if there is no exact match. `sizes` are the cluster sizes that may appear in a
    display name.
    """
    paths = POLICIES | entry_point_policies()

    def names_of(variant: Variant) -> set[str]:
        path = paths.get(variant.policy, variant.policy)
        policies = [name for name in paths if paths[name] == path]
        own = {variant.label, variant.name, *map(variant.name_at, sizes), cap_class_of(variant)}
        return {*own, path, *policies} - {""}

    exact = [it for it in variants if word in names_of(it)]
    return exact or [it for it in variants if word.lower() in map(str.lower, names_of(it))]


def sizes_of(sweep: Sweep) -> list[int]:
    """Return the cluster sizes of all grids of a sweep."""
    return sorted({size for grid in sweep.grids for size in grid.nodes})


def select_configurations(
    sweep: Sweep, words: Iterable[str], on_request: Mapping[str, Sequence[Variant]] = {}
) -> Sweep:
    """Return the sweep with only the configurations that `words` name.

    A script that receives the option `--policy` as a parameter calls this function to apply it.

    Args:
        sweep: The sweep with all configurations.
        words: Labels, display names, policies, or the classes `ca`, `cp` and `ap`. Without words,
            the sweep is returned unchanged.
        on_request: Optional configurations that are not yet in the sweep, in named groups. A word
            can add one of them by naming it, or a whole group by the group's name.

    Returns:
        A copy of the sweep without the other configurations and their grids.

    Raises:
        InputError: A word names no configuration that has trials.

    Example:
        >>> sweep = Sweep(variants=["etcd", "redis"], nodes=[3], durations=["5s"])
        >>> [variant.label for variant in select_configurations(sweep, ["redis"]).variants]
        ['redis']
    """
    groups = {name.lower(): group for name, group in on_request.items()}
    further = {
        it.label: it for group in groups.values() for it in group if it not in sweep.variants
    }
    variants = [*sweep.variants, *further.values()]
    with_trials = [
        variant
        for variant in variants
        if any(not grid.labels or variant.label in grid.labels for grid in sweep.grids)
    ]
    labels: set[str] = set()
    for word in words:
        matches = matching_variants(with_trials, word, sizes_of(sweep))
        matches += [it for it in groups.get(word.lower(), ()) if it in with_trials]
        if not matches:
            raise _unknown_configuration(with_trials, word, groups)
        labels.update(variant.label for variant in matches)
    if not labels:
        return sweep
    grids = [
        replace(grid, labels=kept)
        for grid in sweep.grids
        if (kept := tuple(label for label in grid.labels if label in labels)) or not grid.labels
    ]
    return replace(sweep, variants=[it for it in variants if it.label in labels], grids=grids)


def _unknown_configuration(
    variants: Sequence[Variant], word: str, groups: Iterable[str]
) -> InputError:
    labels = [variant.label for variant in variants]
    classes = [name for name in CAP_CLASSES if name in map(cap_class_of, variants)]
    names = [*dict.fromkeys([*(variant.policy for variant in variants), *groups]), *classes]
    accepts = f"a policy of this sweep: {', '.join(names)}, or a label such as {labels[0]!r}"
    nearest = nearest_names(word, dict.fromkeys([*names, *labels]), 1)
    return invalid_value("policy", word, accepts + ask_if_meant(nearest))
