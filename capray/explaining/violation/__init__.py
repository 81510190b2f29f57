"""Explain why a history violates a consistency level. Start with `linearizability.py`."""
