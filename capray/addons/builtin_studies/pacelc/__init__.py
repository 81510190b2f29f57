"""The study of latency against consistency (PACELC). Start with `study.py`."""
