"""The configuration lines of Kafka's brokers and producers for each of the policy's settings."""

from capray.policies.common.render_config_files import Files, Line

FILES: Files = {
    "server.properties": {
        "default_replication_factor": "default.replication.factor={}",
        "min_insync_replicas": "min.insync.replicas={}",
        "unclean_leader_election_enable": "unclean.leader.election.enable={}",
        "replica_lag_time_max": "replica.lag.time.max.ms={ms}",
        "broker_heartbeat_interval": "broker.heartbeat.interval.ms={ms}",
        "broker_session_timeout": "broker.session.timeout.ms={ms}",
        "replica_socket_timeout": "replica.socket.timeout.ms={ms}",
        "replica_fetch_wait_max": "replica.fetch.wait.max.ms={ms}",
        "controller_quorum_fetch_timeout": "controller.quorum.fetch.timeout.ms={ms}",
        "controller_quorum_election_timeout": "controller.quorum.election.timeout.ms={ms}",
        "controller_quorum_election_backoff_max": "controller.quorum.election.backoff.max.ms={ms}",
        "controller_quorum_request_timeout": "controller.quorum.request.timeout.ms={ms}",
        "controller_socket_timeout": "controller.socket.timeout.ms={ms}",
        "replica_fetch_backoff": "replica.fetch.backoff.ms={ms}",
        "controlled_shutdown_enable": "controlled.shutdown.enable={}",
        "leader_imbalance_check_interval": "leader.imbalance.check.interval.seconds={s}",
    },
    "producer.properties": {
        "acks": Line("acks={}", words={"-1": "all"}),
        "enable_idempotence": "enable.idempotence={}",
        "linger": "linger.ms={ms}",
        "request_timeout": "request.timeout.ms={ms}",
        "delivery_timeout": "delivery.timeout.ms={ms}",
        "retry_backoff": "retry.backoff.ms={ms}",
        "metadata_max_age": "metadata.max.age.ms={ms}",
        "max_in_flight_requests_per_connection": "max.in.flight.requests.per.connection={}",
    },
}
