"""Which requests can two nodes still serve while they are partitioned from each other?

    python experiments/two_nodes.py --scale ci

The experiment is defined in capray/studies/two_nodes.py.
Run the script with `--help` for its method and its options.
"""

from capray.commands.experiment import start

if __name__ == "__main__":
    start("two_nodes")
