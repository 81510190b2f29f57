"""Can two clients hold the same distributed lock after a pause or a network partition?

    python experiments/locks.py --scale ci

The experiment is defined in capray/addons/builtin_studies/locks.py.
Run the script with `--help` for its method and its options.
"""

from capray.commands.experiment import start

if __name__ == "__main__":
    start("locks")
