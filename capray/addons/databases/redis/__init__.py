"""The parts that connect the model of Redis with Sentinel to the rest of capray."""
