"""The parts that connect the model of read-one/write-all replication to the rest of capray."""
