"""The checks of the Kafka driver that need no server."""

import pytest

from capray.addons.databases.kafka.real_server import Kafka
from capray.errors import InputWarning
from capray.scenario.scenario import from_dict


def driver(**settings) -> Kafka:
    return Kafka(0, 3, from_dict({"policy": "kafka", "settings": settings}).policy_settings, {})


@pytest.mark.filterwarnings("error")
def test_only_kafka_4_0_gets_a_note_on_eligible_leader_replicas():
    driver().check_version("4.1.1", {})
    with pytest.warns(InputWarning, match="4.0.0 has no eligible leader replicas"):
        driver().check_version("4.0.0", {})


def test_the_socket_timeout_stays_within_the_limit_of_librdkafka():
    options = driver(request_timeout="305s", delivery_timeout="400s")._client_options()
    assert options["socket.timeout.ms"] == 300_000
