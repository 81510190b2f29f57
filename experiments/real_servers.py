"""Do the simulated policies behave as the real servers did?

    python experiments/real_servers.py --scale ci

The experiment is defined in capray/addons/builtin_studies/real_server_validation.py.
Run the script with `--help` for its method and its options.
"""

from capray.commands.experiment import start

if __name__ == "__main__":
    start("real_servers")
