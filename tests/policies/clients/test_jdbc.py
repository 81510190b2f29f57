"""pgjdbc's timeouts for a new connection (ConnectionFactoryImpl), and its transactions."""

from typing import Any

import pytest

from capray.errors import InputError
from capray.record.record import Operation
from capray.scenario.stories.story import story_from_dict
from capray.simulation.trial import simulate

S = 1_000_000
REQUESTS = ["writes y = 7", "pays 5 from rent to food"]
OLD = {"version": "42.7.10"}


def run_story(steps: str, settings: dict[str, Any], **setup: Any) -> list[Operation]:
    """Return the history of a Java client whose standby B is promoted after 2 s."""
    story = {
        "policy": "postgres",
        "nodes": 2,
        "duration": "35s",
        "settings": {"standby": 1, "promote_at": "2s"},
        "workload": {"deadline": "25s"},
        "clients": [{"name": "eve", "library": "jdbc", "settings": settings}],
        "steps": steps,
    }
    return list(simulate(story_from_dict(story | setup).scenario()).history)


def seconds_until_success(operation: Operation) -> int | None:
    if operation.type != "ok" or operation.complete is None:
        return None
    return (operation.complete - operation.invoke) // S


@pytest.mark.parametrize("asks", REQUESTS)
@pytest.mark.parametrize(
    ("settings", "seconds"),
    [({}, None), ({"socket_timeout": "7s"}, 5 + 7), ({"socket_timeout": "3s"}, 3 + 3), (OLD, 5)],
)
def test_a_paused_first_host_is_tried_again_without_tls(
    asks: str, settings: dict[str, Any], seconds: int | None
) -> None:
    """The SSL request times out after 5 s, and only socketTimeout limits the second attempt."""
    [operation] = run_story(f"1s pause A\n4s eve {asks}", settings)
    assert seconds_until_success(operation) == seconds


@pytest.mark.parametrize("asks", REQUESTS)
@pytest.mark.parametrize(
    ("one_way", "version", "seconds"), [("100us", {}, 6), ("3ms", {}, None), ("3ms", OLD, 6)]
)
def test_an_unreachable_first_host_leaves_the_next_host_one_millisecond(
    asks: str, one_way: str, version: dict[str, Any], seconds: int | None
) -> None:
    """remainingConnectTimeout, which exists since 42.7.11."""
    link = {"floor": one_way, "latency": {"shape": "constant", "value": "10us"}}
    settings = {"connect_timeout": "6s", **version}
    [operation] = run_story(f"1s crash-host A\n4s eve {asks}", settings, link=link)
    assert seconds_until_success(operation) == seconds


@pytest.mark.parametrize(("settings", "second"), [({}, None), ({"socket_timeout": "2s"}, 4)])
def test_a_transaction_leaves_a_paused_primary_only_with_a_socket_timeout(
    settings: dict[str, Any], second: int | None
) -> None:
    steps = "0.5s eve checks rent\n1s pause A\n3s eve checks rent\n9s eve checks rent"
    first, stuck, later = run_story(steps, settings)
    assert (first.type, stuck.type, seconds_until_success(later)) == ("ok", "fail", second)


def test_a_library_without_transactions_is_named_in_the_error() -> None:
    clients = [{"name": "eve", "library": "balancer"}]
    with pytest.raises(InputError, match="clients.library: 'balancer' .* takes libpq or jdbc"):
        run_story("1s eve checks rent", {}, clients=clients)
