"""Transactions beside a real PostgreSQL: study.py."""
