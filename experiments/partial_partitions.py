"""Which leader-based databases stay available during a partial network partition?

    python experiments/partial_partitions.py --scale ci

The experiment is defined in capray/addons/builtin_studies/partial_partitions.py.
Run the script with `--help` for its method and its options.
"""

from capray.commands.experiment import start

if __name__ == "__main__":
    start("partial_partitions")
