"""Draw what each configuration gave up during one partition. Start with `bars.py`."""
