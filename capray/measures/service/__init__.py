"""Metrics of the service that clients received, such as availability, latency and failover time."""
