"""Select the systems of experiments/validation/real_servers.py, and recreate the state that they had."""

import re
from argparse import Namespace
from collections.abc import Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

from capray.addons.validation.policy_presets import ONE
from capray.addons.validation.real_server_runs.data import (
    measured_servers,
)
from capray.errors import duration_us, invalid_value
from capray.measures.inputs.phases import is_ok
from capray.replica import SECOND
from capray.scenario.partition_shapes import SHAPES, parse_groups
from capray.scenario.scenario import from_dict
from capray.simulation.trial import simulate

MEASURED, MEASURED_CUT = measured_servers(), "10s"
# The seeds that simulate the partition before the measured one. All trials share them.
EARLIER_SEEDS = range(1_000_000, 1_000_003)
WARM_UP = "past_read_timeouts"  # The setting that those simulations determine.
CASSANDRA = re.compile(r"cassandra_rf(\d+)_(?:w([a-z_]+)_r([a-z_]+)|([a-z_]+))")


def systems_and_variants(given: Namespace) -> list[tuple[str, str]]:
    """Return the pairs of system and partition variant that `--system` and `--variant` request.

    If both options are given, return every combination. Otherwise use each system's measured
    variants, or a default variant for a system that was not measured. `--variant` alone filters the
    measured pairs.
    """
    systems = list(dict.fromkeys(given.system or [system for system, _ in MEASURED]))
    if given.variant and given.system:
        return [(system, variant) for system in systems for variant in dict.fromkeys(given.variant)]
    pairs = [(system, variant) for system in systems for variant in variants_of(system)]
    return [pair for pair in pairs if pair[1] in given.variant] if given.variant else pairs


def variants_of(one: str) -> list[str]:
    """Return the variants in which the system `one` was measured, or else a default variant."""
    return [variant for name, variant in MEASURED if name == one] or [
        "minority2" if one.startswith("cassandra") else "leader_cut"
    ]


@dataclass(frozen=True, eq=False)
class Systems:
    """The systems that the study can simulate, as the constants of its script describe them."""

    systems: Mapping[str, tuple[str, dict[str, Any]]]
    cassandra_settings: Mapping[str, Any]
    just_started: Mapping[str, Any]
    shapes: Mapping[str, str]
    nodes: int
    base: Mapping[str, Any]

    def resolve_system(self, name: str) -> tuple[str, dict[str, Any]]:
        """Return the policy and settings of a system. Raise InputError for an unknown name."""
        match = CASSANDRA.fullmatch(name)
        if name in self.systems:
            return self.systems[name]
        if not match:
            names = ", ".join(dict.fromkeys([*self.systems, *(system for system, _ in MEASURED)]))
            raise invalid_value(
                "system", name, f"one of {names}, or another cassandra_rf<n>_<level>"
            )
        factor, write, read, both = match.groups()
        write, read = (write or both).upper(), (read or both).upper()
        levels = {"write_consistency": write, "read_consistency": read}
        return "cassandra", {**self.cassandra_settings, "replication_factor": int(factor), **levels}

    def recorded_configuration(self, one: str, variant: str) -> tuple[str, dict[str, Any]]:
        """Return the policy and settings of the system `one` as it was recorded under `variant`."""
        policy, settings = self.resolve_system(one)
        if policy == "cassandra" and (one, variant) in MEASURED:
            settings = {**settings, **self.just_started}
        return policy, settings

    # A script has one instance, which lives as long as the process.
    @lru_cache  # noqa: B019
    def warm_up_read_timeouts(self, one: str, variant: str) -> dict[str, Any]:
        """Return the setting that gives each Cassandra node the read timeouts of an earlier run.

        The function simulates a partition of 10 s with the same topology on three new clusters, and
        takes the mean number of timed-out reads at ONE per coordinator. In a trial, each node samples
        between 0 and twice that number. For other policies the result is empty.

        Earlier timeouts matter because a coordinator sends a speculative retry when a read takes longer
        than its p99 latency. If over 1% of its past reads timed out, that percentile reaches the
        timeout, and the coordinator stops retrying. The timeouts are counted at ONE because ONE was the
        first recorded run for each replication factor. In `cassandra_rf3_quorum`, node 2 therefore
        retries, as the real node did 30 to 50 ms after a request, but nodes 0, 1 and 4 do not. At RF 5
        no read at ONE times out, so all nodes use speculative retry.
        """
        policy, settings = self.recorded_configuration(one, variant)
        if policy != "cassandra":
            return {}
        cut = {
            "shape": self.shape_of(variant),
            "at_us": 10 * SECOND,
            "for_us": duration_us(MEASURED_CUT),
        }
        load = {
            "nodes": self.nodes,
            "duration_us": 20 * SECOND,
            "faults": [{"kind": "partition", **cut}],
        }
        scenario = from_dict(
            {**self.base, "policy": policy, "settings": {**settings, **ONE}, **load}
        )
        reads = [
            op
            for seed in EARLIER_SEEDS
            for op in simulate(scenario, seed).history
            if op.f == "read"
        ]
        silent = [op.node for op in reads if not is_ok(op) and op.error != "UNAVAILABLE"]
        return {WARM_UP: [silent.count(node) // len(EARLIER_SEEDS) for node in range(self.nodes)]}

    def shape_of(self, variant: str) -> str:
        """Return the partition topology for a `--variant`. Raise InputError for an unknown name."""
        known = (*self.shapes, *SHAPES)
        if variant not in known and parse_groups(variant) is None:
            raise invalid_value(
                "variant", variant, f"one of {', '.join(known)}, or groups such as 0,1|2,3,4"
            )
        return self.shapes.get(variant, variant)

    def select_pairs(self, given: Namespace, word: str) -> list[tuple[str, str]]:
        """Return the systems and variants for a word of `--policy`: a policy, a system or a label."""
        pairs = systems_and_variants(given)
        matching = [
            (system, variant)
            for system, variant in pairs
            if word in (system, f"{system} {variant}", self.resolve_system(system)[0])
        ]
        if not matching and (
            given.system or not (word in self.systems or CASSANDRA.fullmatch(word))
        ):
            names = dict.fromkeys(
                name for system, _ in pairs for name in (self.resolve_system(system)[0], system)
            )
            raise invalid_value("policy", word, f"one of {', '.join(names)}")
        return matching or systems_and_variants(Namespace(system=[word], variant=given.variant))
