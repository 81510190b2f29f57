"""Which consistency level does each configuration keep under each kind of fault?

    python experiments/ladder.py --scale ci

The experiment is defined in capray/addons/builtin_studies/ladder/study.py.
Run the script with `--help` for its method and its options.
"""

from capray.commands.experiment import start

if __name__ == "__main__":
    start("ladder")
