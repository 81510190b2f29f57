"""The fixed placement of fleets on machines, which programs for released versions can still use."""

from __future__ import annotations

from capray.ray_actors.cluster.placement import machines
from capray.ray_actors.fleet.reservation import CPUS_PER_FLEET


def choose_machines_for_fleets(number: int = 0) -> list[str]:
    """Choose a machine for each of `number` groups of actors (fleets), and return their Ray ids.

    Each fleet goes to the machine with the most CPUs per fleet. If `number` is 0, there is one
    fleet for every two CPUs of a machine (see `CPUS_PER_FLEET`), and at least one fleet.
    """
    cpus = {
        str(machine["NodeID"]): float(machine["Resources"].get("CPU", 0)) for machine in machines()
    }
    number = number or max(1, sum(int(count // CPUS_PER_FLEET) for count in cpus.values()))
    fleet_counts = dict.fromkeys(cpus, 0)
    machine_ids = []
    for _ in range(number):
        chosen = max(
            cpus, key=lambda machine: cpus[machine] / (fleet_counts[machine] + 1), default=""
        )
        if chosen:
            fleet_counts[chosen] += 1
        machine_ids.append(chosen)
    return machine_ids


plan = choose_machines_for_fleets
