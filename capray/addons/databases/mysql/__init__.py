"""The parts that connect the model of MySQL to the rest of capray."""
