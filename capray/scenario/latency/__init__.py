"""Latency distributions, and readers for files of measured latencies.

Start with `distributions.py`.
"""
