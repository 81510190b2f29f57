"""The event queue returns events in order, both with our compilable heap and with `heapq`."""

import heapq
from pathlib import Path
from random import Random

import pytest

from capray.simulation import events as heap

# The module replaces its own heap by `heapq` unless it is compiled, which it tells from `__file__`.
OWN = {"__file__": "events.so"}
exec(Path(heap.__file__).with_name("events.py").read_text(encoding="utf-8"), OWN)  # noqa: S102


@pytest.mark.parametrize(
    "push, pop",
    [
        (OWN["push"], OWN["pop"]),
        (heap.push, heap.pop),
        (OWN["push"], heapq.heappop),
        (heapq.heappush, OWN["pop"]),
    ],
)
def test_events_are_popped_in_order_of_time_then_tie_breakers(push, pop):
    """Also where one half is heapq's: who looks at the queue from outside, as a fault does, may use
    either."""
    chance = Random(1)
    for size in (1, 2, 3, 17, 400):
        queue, there, count = [], [], 0
        for _ in range(4 * size):
            if not queue or chance.random() < 0.6:
                count += 1
                event = (
                    chance.randrange(size) - size // 4,
                    chance.randrange(-1, 3),
                    chance.randrange(3),
                    count,
                    object(),
                )
                push(queue, event)
                there.append(event)
            else:
                there.sort()
                assert pop(queue) is there.pop(0)
        assert [pop(queue) for _ in range(len(queue))] == sorted(there)


def test_popping_an_empty_heap_raises_index_error():
    with pytest.raises(IndexError):
        heap.pop([])
