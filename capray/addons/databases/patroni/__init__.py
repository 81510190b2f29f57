"""The parts that connect the model of PostgreSQL with Patroni to the rest of capray."""
