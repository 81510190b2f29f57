"""How a Cassandra node coordinates reads, writes and lightweight transactions."""
