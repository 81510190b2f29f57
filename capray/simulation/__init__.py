"""The discrete-event simulator, which turns a scenario and a seed into the record of a trial.

Start with `trial.py`, which has the event loop. `windowed.py` runs the same events on Ray actors.
The folder `nodes` simulates the servers and their clients, and the folder `net` simulates the
network.
"""
