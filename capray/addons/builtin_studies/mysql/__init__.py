"""The study of MySQL's replication modes, with a comparison against real MySQL 8.4.2 servers.

experiments/mysql.py defines the study. real_data.py loads the measurements, and trial_metrics.py
computes their counterparts from a trial.
"""
