"""The parts that connect the model of a single SQL server to the rest of capray."""
