"""The parts that connect the model of MongoDB to the rest of capray."""
