"""What does MySQL lose in a network partition under each replication mode?

    python experiments/mysql.py --scale ci

The experiment is defined in capray/addons/builtin_studies/mysql/study.py.
Run the script with `--help` for its method and its options.
"""

from capray.commands.experiment import start

if __name__ == "__main__":
    start("mysql")
