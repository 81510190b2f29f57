"""The parts that connect the model of Cassandra to the rest of capray."""
