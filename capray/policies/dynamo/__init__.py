"""Amazon's Dynamo, as described in the paper of 2007.

Start reading at `replica.py`, which coordinates reads and writes. `shared_node_state.py` stores a
node's versions, `failure_detector.py` tracks which peers are reachable, `handoff.py` implements
hinted handoff, and `sync.py` implements anti-entropy with Merkle trees. The vector clocks are in
`../common/vector_clock.py`.
"""
