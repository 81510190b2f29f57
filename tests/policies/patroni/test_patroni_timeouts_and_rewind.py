"""Patroni adjusts timeouts that break its rules, and rewinds a server on a newer timeline."""

import warnings
from typing import Any

import pytest

from capray import Cluster
from capray.errors import InputWarning
from capray.policies.postgres.wal import Entry, Fork, Log

S = 1_000_000


def replica(cluster: Cluster, node: int) -> Any:
    return cluster.engine.trial.nodes[node].replica  # type: ignore[attr-defined]


@pytest.mark.parametrize(
    ("given", "used", "note"),
    [
        (
            {"ttl": "12s"},
            (20, 1, 9),
            "ttl from 12s to 20s, loop_wait from 10s to 1s, retry_timeout",
        ),
        ({"ttl": "27s"}, (27, 7, 10), "adjusts loop_wait from 10s to 7s, because"),
        ({"ttl": "21s"}, (21, 1, 10), "adjusts loop_wait from 10s to 1s, because"),
        ({"retry_timeout": "40s"}, (30, 1, 14), "retry_timeout from 40s to 14s"),
        ({"loop_wait": "200ms", "retry_timeout": "2s"}, (30, 1, 3), "from 2s to 3s"),
        ({"ttl": "22s", "loop_wait": "6s", "retry_timeout": "8s"}, (22, 6, 8), ""),
        ({"ttl": "12s", "retry_timeout": "2s", "version": "3.0.2"}, (12, 10, 2), ""),
    ],
)
def test_invalid_ttl_loop_wait_and_retry_timeout_are_adjusted_with_a_warning(
    given: dict[str, str], used: tuple[int, int, int], note: str
) -> None:
    """config.py, _validate_and_adjust_timeouts, which exists since Patroni 3.2.0."""
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always", InputWarning)
        settings = replica(Cluster("patroni", 3, **given), 1).agent.settings
    timeouts = settings.ttl_us, settings.loop_wait_us, settings.retry_timeout_us
    assert timeouts == tuple(seconds * S for seconds in used)
    assert bool(caught) == bool(note) and all(note in str(each.message) for each in caught)


A, B, C, D = (1, "k", "a"), (1, "k", "b"), (2, "k", "c"), (2, "k", "d")


@pytest.mark.parametrize(
    ("own_forks", "own", "other_forks", "other", "shared"),
    [
        ((), [A, B], ((2, 1),), [A, C], 1),  # an old primary
        (((2, 1),), [A, C], (), [A, B], 1),  # the primary is still on the parent timeline
        (((2, 1), (3, 2)), [A, C, (3, "k", "e")], ((2, 1),), [A, C, D], 2),
        (((2, 2), (3, 3)), [A, B, C], ((2, 1),), [A, C], 1),  # two timelines numbered 2
        (((2, 1), (3, 2)), [A, C], ((2, 1),), [A, D], 1),  # and both begin at the same LSN
    ],
)
def test_the_common_ancestor_is_where_the_histories_first_differ(
    own_forks: tuple[Fork, ...],
    own: list[Entry],
    other_forks: tuple[Fork, ...],
    other: list[Entry],
    shared: int,
) -> None:
    """pg_rewind.c, findCommonAncestorTimeline."""
    log = Log()
    log.copy(len(own_forks) + 1, own_forks, own)
    assert log.common_ancestor(other_forks, other) == shared


@pytest.mark.extended
def test_a_server_on_a_newer_timeline_is_rewound_and_the_rewind_survives_a_crash() -> None:
    """rewind.py, _check_timeline_and_lsn: a local timeline above the primary's needs a rewind."""
    quick = {"ttl": "20s", "loop_wait": "2s", "retry_timeout": "3s"}
    cluster = Cluster("patroni", 3, standbys=(2,), use_pg_rewind=True, **quick)
    assert cluster.write(0, "shared", "kept").type == "ok"
    cluster.advance("1s").crash(0).advance("30s")
    assert cluster.write(2, "branch", "on timeline 2").type == "ok"
    cluster.crash(2).advance("1s").restart(2).advance("35s")
    assert cluster.write(2, "branch", "on timeline 3").type == "ok"
    cluster.crash(2).restart(0).advance("40s")
    assert cluster.write(0, "later", "copied").type == "ok"
    for _ in range(2):
        cluster.restart(2).advance("15s")
        standby = replica(cluster, 2)
        assert [standby.peek(key) for key in ("shared", "branch", "later")] == [
            "kept",
            None,
            "copied",
        ]
        assert standby.instance.log.timeline == 2 and standby.instance.streams
        cluster.crash(2)
