"""Start fleets, which each consist of one network actor and its node actors, and feed them trials."""
