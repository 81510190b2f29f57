"""How far are the models from real servers under random fault schedules?

    python experiments/validation/differential.py --policy etcd redis --schedules 3

The script draws seeded random settings and one to three random faults for a cluster of three nodes.
It runs each schedule once on real servers and 16 times in the simulation. It prints the errors of
the write outage, the lost writes and the availability beside those of a rule of thumb, and plots
predicted against real values. Each schedule that differs is written as a scenario file, and the exit
code is 0 only if every schedule agrees.

A real trial takes one to two minutes, and up to three run at once on two cores. `--fleets` sets that
number. To resume after an interruption, run the same command again.
docs/real-servers.md says how to install the servers.
"""

from capray.commands import differential

FIXED = differential.FIXED

if __name__ == "__main__":
    differential.run_script(__doc__)
