"""capray/studies/replace_member.py says what this asks, and takes its options."""

from capray.commands.experiment import start

if __name__ == "__main__":
    start("members")
