"""The options, the results directory and the live report of `capray sweep` and the scripts."""
