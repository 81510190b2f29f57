"""How long is Kafka's write outage during a network partition, and how many writes are lost?

    python experiments/kafka_cuts.py --scale ci

The experiment is defined in capray/addons/builtin_studies/kafka_cuts/study.py.
Run the script with `--help` for its method and its options.
"""

from capray.commands.experiment import start

if __name__ == "__main__":
    start("kafka_cuts")
