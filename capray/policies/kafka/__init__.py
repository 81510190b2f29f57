"""Apache Kafka 4.1 with KRaft controllers and the Java client.

Start reading at `replica.py`, which dispatches a node's events to the parts below. In the code,
`Partition` always means a topic partition, and ISR stands for its in-sync replicas.

    quorum.py           KRaft, which elects the active controller and replicates the metadata log
    metadata.py         the metadata log, its records, and the cluster state that they produce
    controller.py       the active controller: broker sessions, leaders and ISR changes
    elections.py        the rules for choosing the leader of a topic partition
    replica_placement.py  the controller's placement of replicas on racks
    lifecycle.py        a broker's registration, heartbeats and controlled shutdown
    switchover.py       an operator's reassignment and preferred election
    broker.py           a broker's handling of produce, fetch and metadata requests
    partition.py        one replica of a topic partition, with its high watermark and ISR
    log.py              a replica's log of record batches
    fetcher.py          a follower's fetcher thread
    client.py           metadata handling that the producer and the consumer share
    producer.py         the producer
    consumer.py         the consumer
    client_dispatch.py  a process with one producer and one consumer
    connections.py      connections, request timeouts and reconnect backoff
    messages.py         requests and responses
    pending_work.py     what a node still has to do after a fault
    status_text.py      a node's status line on the play pages
"""
