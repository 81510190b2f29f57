"""The study that compares Kafka under network partitions with a real Kafka cluster.

Start with `study.py`.
"""
