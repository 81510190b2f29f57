"""The display names that releases had in theme.toml."""

from __future__ import annotations

from capray.policies.profiles import all_profiles

NAMES = {name: profile.title for name, profile in all_profiles().items()}
PLAIN_NAMES = {
    **{name: profile.plain_title or profile.title for name, profile in all_profiles().items()},
    "cassandra ONE ONE": "Cassandra, one machine may answer",
    "cassandra QUORUM QUORUM": "Cassandra, {majority} machines must agree",
    "cassandra {write} {read}": "Cassandra, writes at {write}, reads at {read}",
    "mongodb alone": "MongoDB, the leader confirms",
    "mongodb majority": "MongoDB, most must confirm",
    "mongodb linearizable": "MongoDB, most must confirm reads",
    "mysql none": "MySQL, one server",
    "mysql async": "MySQL, the leader confirms",
    "mysql semisync": "MySQL, a copy confirms for a while",
    "mysql group": "MySQL, most must confirm",
    "kafka all": "Kafka, all in sync confirm",
    "kafka all unclean": "Kafka, all in sync confirm, any may lead",
    "kafka 1": "Kafka, the leader confirms",
    "kafka 1 unclean": "Kafka, the leader confirms, any may lead",
    "kafka 0": "Kafka, nobody confirms",
    "kafka 0 unclean": "Kafka, nobody confirms, any may lead",
}
