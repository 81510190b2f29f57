"""One Kafka server that is both the broker and the controller."""

from typing import ClassVar

from support.running_servers.base import (
    DATA,
    HOST,
    PATIENCE_S,
    RUNNING,
    Round,
    RunningCluster,
    replace_lines,
)

CLIENT = {"bootstrap.servers": HOST, "log_level": 0}
TOPIC = "data"


class RunningKafka(RunningCluster):
    policy = "kafka"
    settings: ClassVar = {"default_replication_factor": 1, "min_insync_replicas": 1}
    rounds = (
        Round("""
            min_insync_replicas=2                      topic:min.insync.replicas                  2
            unclean_leader_election_enable=true        topic:unclean.leader.election.enable       true
            default_replication_factor=3               default.replication.factor                 3
            replica_lag_time_max=10s                   replica.lag.time.max.ms                    10000
            broker_heartbeat_interval=3s               broker.heartbeat.interval.ms               3000
            broker_session_timeout=12s                 broker.session.timeout.ms                  12000
            replica_socket_timeout=20s                 replica.socket.timeout.ms                  20000
            replica_fetch_wait_max=300ms               replica.fetch.wait.max.ms                  300
            controller_quorum_fetch_timeout=3s         controller.quorum.fetch.timeout.ms         3000
            controller_quorum_election_timeout=3s      controller.quorum.election.timeout.ms      3000
            controller_quorum_election_backoff_max=3s  controller.quorum.election.backoff.max.ms  3000
            controller_quorum_request_timeout=3s       controller.quorum.request.timeout.ms       3000
            controller_socket_timeout=20s              controller.socket.timeout.ms               20000
            replica_fetch_backoff=2s                   replica.fetch.backoff.ms                   2000
            controlled_shutdown_enable=false           controlled.shutdown.enable                 false
            leader_imbalance_check_interval=60s        leader.imbalance.check.interval.seconds    60
        """),
        Round(
            """
            min_insync_replicas=1                 topic:min.insync.replicas             1
            unclean_leader_election_enable=false  topic:unclean.leader.election.enable  false
            """,
            RUNNING,
        ),
    )

    def start_with_data(self):
        from confluent_kafka import Producer
        from confluent_kafka.admin import AdminClient, NewTopic

        [driver] = self.drivers
        self.launch(driver.files(), driver.commands(), driver.setup_commands())
        self.admin = AdminClient(CLIENT)
        self.wait_for(lambda: len(self.admin.list_topics(timeout=5).brokers), 1)
        self.admin.create_topics([NewTopic(TOPIC, 1, 1)])[TOPIC].result()
        producer = Producer(CLIENT | {"enable.idempotence": True})
        for value in DATA:
            producer.produce(TOPIC, value)
        producer.flush(PATIENCE_S)

    def follow(self, heading, lines):
        [server] = self.servers
        if heading == "server.properties":
            replace_lines(server.directory / heading, lines)
            if "restart" in self.steps:
                self.restart(server)
            # The file alone leaves the old minimum in effect, which is why the advice has a command.
            self.wait_for(lambda: self.effective("topic:min.insync.replicas"), ["1"])
            return
        for line in lines:
            script, *arguments = line.replace("HOST", HOST).replace("TOPIC", TOPIC).split()
            assert script == "kafka-configs.sh"  # That script only starts this class.
            self.run_tool(server, self.drivers[0]._java("kafka.admin.ConfigCommand", *arguments))

    def effective(self, name):
        from confluent_kafka.admin import ConfigResource

        kind, _, key = name.rpartition(":")
        resource = ConfigResource(kind, TOPIC) if kind else ConfigResource("broker", "0")
        return [self.admin.describe_configs([resource])[resource].result()[key].value]

    def read_data(self):
        from confluent_kafka import Consumer, TopicPartition

        consumer = Consumer(CLIENT | {"group.id": "unused", "enable.auto.commit": False})
        consumer.assign([TopicPartition(TOPIC, 0, 0)])
        messages = consumer.consume(len(DATA), 30)
        consumer.close()
        return [message.value().decode() for message in messages]
