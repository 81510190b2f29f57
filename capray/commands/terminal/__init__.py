"""Format the results of commands for the terminal, and set the exit code."""
