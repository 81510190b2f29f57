"""The tables of databases that releases had in shared code, before each database had a profile."""
