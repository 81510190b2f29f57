"""How much latency does consistency cost while the network is healthy?

    python experiments/pacelc.py --scale ci

The experiment is defined in capray/addons/builtin_studies/pacelc/study.py.
Run the script with `--help` for its method and its options.
"""

from capray.commands.experiment import start

if __name__ == "__main__":
    start("pacelc")
