"""Conflict-free replicated data types (CRDTs), spread by gossip.

Start reading at `replica.py`. `types.py` has the states, joins and deltas of the five data types,
and `type_adapters.py` connects those types to the replica. `increment_tracing.py` tracks the single
increments of counters for the trial's record.
"""
