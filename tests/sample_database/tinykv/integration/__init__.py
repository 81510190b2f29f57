"""The parts that connect the model of TinyKV to the rest of capray."""
