"""The file formats of a results directory, on which `capray.sweep.results` builds.

`trial_lines.py` reads and writes trials.jsonl, and `manifest.py` handles manifest.json. `rows.py`
offers the stored rows as a sequence, and computes their digest. `migration/` upgrades what earlier
releases stored.
"""
