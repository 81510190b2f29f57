"""Does Kafka wait for its last in-sync replica, or elect a replica that is out of sync?

    python experiments/kafka.py --scale ci

The experiment is defined in capray/addons/builtin_studies/kafka_unclean_election.py.
Run the script with `--help` for its method and its options.
"""

from capray.commands.experiment import start

if __name__ == "__main__":
    start("kafka")
