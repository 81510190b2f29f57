"""Metrics of inconsistency, such as stale reads, lost writes and divergence between replicas."""
