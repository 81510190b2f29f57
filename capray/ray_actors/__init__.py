"""The Ray actors, one for each node and one for the network, and the code that runs trials.

Start with `network_actor.py` and `node_actor.py`. One network actor and its node actors form a
fleet. `engines/` chooses where a trial runs, `jobs/` keeps track of the trials, `fleet/` starts and
feeds the actors, and `cluster/` starts Ray or connects to it.
"""
