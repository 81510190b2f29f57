"""What does each database give up during a network partition, and for how long?

    python experiments/partition_sweep.py --scale ci

The experiment is defined in capray/studies/partition_sweep.py.
Run the script with `--help` for its method and its options.
"""

from capray.commands.experiment import start

if __name__ == "__main__":
    start("partition_sweep")
