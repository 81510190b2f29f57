"""The parts that connect the model of etcd to the rest of capray."""
