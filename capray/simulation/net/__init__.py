"""The simulated network: latency, packet loss, network partitions and TCP connections.

Start with `transport.py`, which decides whether and when each message arrives.
"""
