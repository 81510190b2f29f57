"""The parts that connect the model of the ABD quorum register to the rest of capray."""
