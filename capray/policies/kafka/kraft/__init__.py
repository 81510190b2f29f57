"""Kafka's controllers, which replicate the metadata with KRaft and choose the partitions' leaders."""
