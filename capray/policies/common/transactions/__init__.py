"""SQL sessions, and PostgreSQL 15's transaction engine for any policy with a single log.

Start with database.py, which executes the statements of each session.
"""
