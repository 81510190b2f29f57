"""How many acknowledged writes does Redis lose in a split brain?

    python experiments/redis_failover.py --scale ci

The experiment is defined in capray/addons/builtin_studies/redis_failover.py.
Run the script with `--help` for its method and its options.
"""

from capray.commands.experiment import start

if __name__ == "__main__":
    start("redis_failover")
