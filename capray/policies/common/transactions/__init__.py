"""Transactions as PostgreSQL 15 has them, for every store with one log: database.py."""
