"""The parts that connect the model of Omni-Paxos to the rest of capray."""
