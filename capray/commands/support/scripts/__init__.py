"""The command line of experiment scripts. Start with `experiment_script_cli.py`."""
