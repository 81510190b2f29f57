"""What does each database give up with latencies and partitions measured in production?

    python experiments/production_latency.py --scale ci

The experiment is defined in capray/addons/builtin_studies/production_latency.py.
Run the script with `--help` for its method and its options.
"""

from capray.commands.experiment import start

if __name__ == "__main__":
    start("production_latency")
