"""When a server has died, should you add its replacement first or remove the dead server first?

    python experiments/members.py --scale ci

The experiment is defined in capray/addons/builtin_studies/replace_member.py.
Run the script with `--help` for its method and its options.
"""

from capray.commands.experiment import start

if __name__ == "__main__":
    start("members")
