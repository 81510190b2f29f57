"""The parts that connect the model of the CRDT store to the rest of capray."""
