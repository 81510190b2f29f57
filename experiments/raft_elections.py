"""How long does Raft take to elect a new leader?

    python experiments/raft_elections.py --scale ci

The experiment is defined in capray/addons/builtin_studies/raft_elections.py.
Run the script with `--help` for its method and its options.
"""

from capray.commands.experiment import start

if __name__ == "__main__":
    start("raft_elections")
