"""Metrics of applications that run on a database: locks, append-only logs and bank transfers."""
