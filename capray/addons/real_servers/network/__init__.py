"""Give each real node a network of its own, and connect or partition the nodes."""
