"""How long does a PostgreSQL failover take, and how many acknowledged writes does it lose?

    python experiments/postgres_failover.py --scale ci

The experiment is defined in capray/addons/builtin_studies/postgres_failover/study.py.
Run the script with `--help` for its method and its options.
"""

from capray.commands.experiment import start

if __name__ == "__main__":
    start("postgres_failover")
