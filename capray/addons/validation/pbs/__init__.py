"""The study of probabilistically bounded staleness (PBS). Start with `study.py`."""
