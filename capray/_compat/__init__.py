"""Backward compatibility with released versions of capray.

A program that was written for a release keeps working, although modules have moved and definitions
have been renamed since. Start with `imports.py`, which makes the old names importable. It reads
the tables in `moved_modules.py`, `split_modules.py`, `moved_definitions.py`, `renamed/` and
`removed_constants.py`.

`manifests.py` and `variant_labels.py` interpret results that a release has
stored. Apart from `imports.py`, they are the only modules here that the rest of capray imports. The
`legacy_` modules and `patches.py` hold code that only programs for released versions use.
`database_tables/` rebuilds the tables of databases that releases had in shared code.
"""
