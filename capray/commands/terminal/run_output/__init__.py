"""Format what `capray run` prints for one trial, several seeds or a story."""
