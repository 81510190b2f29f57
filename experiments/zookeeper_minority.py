"""How long does a partitioned ZooKeeper minority keep serving stale reads?

    python experiments/zookeeper_minority.py --scale ci

The experiment is defined in capray/addons/builtin_studies/zookeeper_minority.py.
Run the script with `--help` for its method and its options.
"""

from capray.commands.experiment import start

if __name__ == "__main__":
    start("zookeeper_minority")
