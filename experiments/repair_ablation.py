"""Which repair mechanism makes Cassandra's replicas converge after a network partition?

    python experiments/repair_ablation.py --scale ci

The experiment is defined in capray/addons/builtin_studies/repair_ablation.py.
Run the script with `--help` for its method and its options.
"""

from capray.commands.experiment import start

if __name__ == "__main__":
    start("repair_ablation")
