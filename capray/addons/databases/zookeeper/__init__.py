"""The parts that connect the model of ZooKeeper to the rest of capray."""
