"""The parts that connect the model of Kafka to the rest of capray."""
