"""Apache Cassandra 5.0, with tunable consistency levels.

Start reading at `replica.py`, which dispatches requests and messages to these parts:

    shared_node_state.py           the data and the timers that all parts of a node share
    writes.py                      the coordinator of writes
    reads.py                       the coordinator of reads, with read repair
    snitch.py                      the order in which a read asks the replicas
    paxos.py, conditions.py        lightweight transactions
    hints.py                       hinted handoff
    missed_writes.py               the writes that hints did not deliver in a finished trial
    gossip.py                      gossip and the failure detector
    repair.py                      anti-entropy repair
    bootstrap_and_decommission.py  nodes that join and leave
    drain.py                       the clean stop, and the reaction to a full disk
    recovery.py                    the reasons why a node has not settled after a fault
    topology.py                    a node's view of the token ring
    status_text.py                 the description of a node's activity for `capray play`
"""
