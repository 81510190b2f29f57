"""The Ray actors, one for each node and one for the network, and the code that runs trials.

A fleet is one network actor and its node actors. Node actors never talk to each
other. A message from node A to node B takes this path:

1. A's replica calls `send` during a turn of A's node actor (`node_actor.py`). The node only records
   the message and its virtual send time.
2. At the end of the turn, the node actor returns the recorded messages to the network actor, over a
   Unix socket or as the result of a Ray call (`channels.py`).
3. The network actor (`network_actor.py`) applies partitions, packet loss and latency
   (`simulation/net/transport.py`). Unless the message is dropped or held back, it enters the
   trial's event queue with its arrival time. The message's body stays encoded.
4. The network actor advances virtual time in lookahead windows, which are so short that no message
   sent within a window can arrive within that window (`simulation/windowed.py`). When a window
   contains the arrival time, the message becomes part of the orders for B.
5. In its next turn, B's node actor decodes the message and calls the replica's `on_message`.

A turn costs much more than a message. A fleet therefore runs many trials at once, and one turn
carries the orders of all these trials (`simulation/host_turn_scheduler.py`). If an earlier run has
predicted the arrivals, the windows are long and the network actor verifies the prediction instead.

The folders hold what runs trials. `engines/` chooses where a trial runs, `jobs/` keeps track of the
trials, `fleet/` starts and feeds the actors, `cluster/` starts Ray or connects to it, and
`user_files/` finds the user's code that the workers need.
"""
