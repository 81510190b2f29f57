"""capray/studies/real_server_validation.py says what this asks, and takes its options."""

from capray.commands.experiment import start

if __name__ == "__main__":
    start("real_servers")
