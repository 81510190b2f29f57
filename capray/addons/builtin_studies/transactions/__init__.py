"""The study that compares simulated transactions with a real PostgreSQL. Start with `study.py`."""
