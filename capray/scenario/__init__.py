"""What to run: policy, cluster, links, disks, clients, faults; validated, from TOML or Python."""

from capray._compat.imports import offers

__getattr__ = offers("capray.scenario", "scenario")
