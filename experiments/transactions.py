"""Do the simulated transactions behave as those of a real PostgreSQL server?

    python experiments/transactions.py --scale ci

The experiment is defined in capray/addons/builtin_studies/transactions/study.py.
Run the script with `--help` for its method and its options.
"""

from capray.commands.experiment import start

if __name__ == "__main__":
    start("transactions")
