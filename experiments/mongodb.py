"""Is MongoDB CP or AP under each write concern and read concern?

    python experiments/mongodb.py --scale ci

The experiment is defined in capray/addons/builtin_studies/mongodb/study.py.
Run the script with `--help` for its method and its options.
"""

from capray.commands.experiment import start

if __name__ == "__main__":
    start("mongodb")
