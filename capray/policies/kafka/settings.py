"""What can be set of the `kafka` policy: names of Kafka's configuration, with _ for its dots and
without `.ms`, each with its default and its source."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, ClassVar, Literal

from msgspec import Meta

from capray.errors import invalid_value
from capray.replica import Settings

Count = Annotated[int, Meta(ge=1)]
Time = Annotated[int, Meta(ge=1_000)]  # microseconds
Pause = Annotated[int, Meta(ge=0)]  # the same, or none


class ClientSettings(Settings, frozen=True):
    """Kafka's Java client, 4.1: a producer and a consumer.

    acks: whom a write waits for: nobody, the leader (1), all that are in sync; Kafka: all
    enable_idempotence: whether a write that is sent again is recognised; with acks=all only; Kafka:
        on
    linger: how long a record waits for others to go with it; microseconds; Kafka: 5 ms
    request_timeout: after which a connection without an answer is closed; microseconds; Kafka: 30 s
    delivery_timeout: after which a record is given up, sent or not; microseconds; Kafka: 2 min
    retry_backoff: the pause before a write is sent again; it doubles up to 1 s; microseconds; Kafka:
        100 ms
    max_in_flight_requests_per_connection: writes under way to one broker; a number; Kafka: 5
    metadata_max_age: after which a client asks anew who leads; microseconds; Kafka: 5 min
    auto_offset_reset: where a consumer goes on that has no valid place; Kafka: latest; by choice
        earliest
    fetch_max_wait: how long a broker waits for something to answer; microseconds; Kafka: 500 ms
    max_poll_records: the most that one poll returns; a number; Kafka: 500
    poll_timeout: how long a poll waits for something new; microseconds; by choice 500 ms
    timer_slack: whether long sleeps end a thousandth later, as Linux lets them (epoll_wait); by
        choice no: the measured machine kept to the time
    """

    acks: Literal["all", 1, 0] = "all"
    enable_idempotence: bool = True
    linger_us: Pause = 5_000
    request_timeout_us: Time = 30_000_000
    delivery_timeout_us: Time = 120_000_000
    retry_backoff_us: Time = 100_000
    max_in_flight_requests_per_connection: Count = 5
    metadata_max_age_us: Time = 300_000_000
    auto_offset_reset: Literal["earliest", "latest"] = "earliest"
    fetch_max_wait_us: Time = 500_000
    max_poll_records: Count = 500
    poll_timeout_us: Pause = 500_000
    timer_slack: bool = False

    @property
    def idempotent(self) -> bool:
        return self.enable_idempotence and self.acks == "all"

    def problems(self, nodes: int) -> list[str]:
        return [
            str(invalid_value(f"setting {name}", getattr(self, name), accepts))
            for name, fine, accepts in self.checks(nodes)
            if not fine
        ]

    def checks(self, nodes: int) -> Iterator[tuple[str, bool, str]]:
        """A setting, whether its value is accepted, what is."""
        fine = self.delivery_timeout_us >= self.linger_us + self.request_timeout_us
        accepts = "at least linger + request_timeout, as Kafka's producer does"
        yield "delivery_timeout_us", fine, accepts


class KafkaSettings(ClientSettings, frozen=True):
    """Brokers and controllers of Kafka 4.1, and the clients beside them.

    brokers: the nodes with a broker; by choice: all but the controllers, or all
    controllers: the nodes with a controller (controller.quorum.voters); by choice: all
    active_controller: the node whose controller is active at first; an index from 0, -1: the last;
        by choice: the last, so that it is not the first partition's leader
    default_replication_factor: replicas of each partition; a number; Kafka: 1; by choice 3, or all
        brokers if they are fewer
    min_insync_replicas: with fewer in sync, writes with acks=all are refused; a number, which
        counts as that of the replicas where it is larger; Kafka: 1
    unclean_leader_election_enable: whether one may lead that is not in sync, if nobody else can;
        Kafka: no
    eligible_leader_replicas: whether the controller remembers who has all that was committed, though
        not in sync any more (feature eligible.leader.replicas.version; 4.1: yes)
    replica_lag_time_max: a follower that has not caught up for so long is not in sync;
        microseconds; Kafka: 30 s
    replica_fetch_wait_max: how long a leader waits for something to answer a follower; microseconds;
        Kafka: 500 ms
    replica_fetch_backoff: a follower's pause after an error; microseconds; Kafka: 1 s
    replica_socket_timeout: after which a follower closes a silent connection; microseconds; Kafka: 30
        s
    broker_heartbeat_interval: a broker's to the active controller; microseconds; Kafka: 2 s
    broker_session_timeout: silence after which a broker leads nothing any more; microseconds; Kafka:
        9 s
    controller_quorum_fetch_timeout: silence after which controllers ask for another leader of theirs,
        who answers each 500 ms; microseconds; Kafka: 2 s
    controller_quorum_election_timeout: how long such an election takes at least; up to twice as
        long, by chance; microseconds; Kafka: 1 s
    controller_quorum_election_backoff_max: the longest pause before the next one; microseconds;
        Kafka: 1 s
    controller_quorum_request_timeout: after which a controller's silent connection is closed;
        microseconds; Kafka: 2 s
    controller_socket_timeout: the same of a broker's to the controller; microseconds; Kafka: 30 s
    leader_imbalance_check_interval: how often leadership goes back to the first replica that could
        lead; microseconds, 0: never; Kafka: 5 min
    start: how long a process takes to start; microseconds; 3.5 s, as measured on two processors
    start_jitter: and up to so much more, by chance; microseconds; 3 s
    """

    usual: ClassVar = {
        "acks min_insync_replicas": ("1 1", "all 1", "all 2"),
        "unclean_leader_election_enable": ("false", "true"),
    }

    brokers: tuple[int, ...] = ()
    controllers: tuple[int, ...] = ()
    active_controller: int = -1
    default_replication_factor: Count = 3
    min_insync_replicas: Count = 1
    unclean_leader_election_enable: bool = False
    eligible_leader_replicas: bool = True
    replica_lag_time_max_us: Time = 30_000_000
    replica_fetch_wait_max_us: Time = 500_000
    replica_fetch_backoff_us: Time = 1_000_000
    replica_socket_timeout_us: Time = 30_000_000
    broker_heartbeat_interval_us: Time = 2_000_000
    broker_session_timeout_us: Time = 9_000_000
    controller_quorum_fetch_timeout_us: Time = 2_000_000
    controller_quorum_election_timeout_us: Time = 1_000_000
    controller_quorum_election_backoff_max_us: Time = 1_000_000
    controller_quorum_request_timeout_us: Time = 2_000_000
    controller_socket_timeout_us: Time = 30_000_000
    leader_imbalance_check_interval_us: Pause = 300_000_000
    start_us: Pause = 3_500_000
    start_jitter_us: Pause = 3_000_000

    def voters(self, nodes: int) -> tuple[int, ...]:
        """The nodes with a controller."""
        return self.controllers or tuple(range(nodes))

    def servers(self, nodes: int) -> tuple[int, ...]:
        """The nodes with a broker."""
        others = tuple(node for node in range(nodes) if node not in self.controllers)
        return self.brokers or others or tuple(range(nodes))

    def first_controller(self, nodes: int) -> int:
        voters = self.voters(nodes)
        return voters[-1] if self.active_controller < 0 else self.active_controller

    def replicas(self, name: str, nodes: int) -> tuple[int, ...]:
        """The brokers that hold a partition, the first of which leads it at first. Those of a
        topic's partitions, whose names end in a number, begin one broker after the other."""
        servers = self.servers(nodes)
        digits = name[len(name.rstrip("0123456789")) :]
        first = int(digits or 0) % len(servers)
        return (servers[first:] + servers[:first])[: self.default_replication_factor]

    def checks(self, nodes: int) -> Iterator[tuple[str, bool, str]]:
        yield from super().checks(nodes)
        some = f"different nodes from 0 to {nodes - 1}, or nothing"
        for name in ("brokers", "controllers"):
            named = getattr(self, name)
            fine = len({*named}) == len(named) and all(0 <= node < nodes for node in named)
            yield name, fine, some
        fine = self.active_controller in (-1, *self.voters(nodes))
        yield "active_controller", fine, "a node with a controller, or -1: the last of them"
        for name in ("replica_socket_timeout_us", "replica_lag_time_max_us"):
            fine = getattr(self, name) >= self.replica_fetch_wait_max_us
            yield name, fine, "at least replica_fetch_wait_max, as Kafka's broker does"
