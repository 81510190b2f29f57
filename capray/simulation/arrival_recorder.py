"""Record what arrives at each node in a local trial, as a prediction for the trial's run on actors.

A lookahead window holds only one or two events, so node actors spend most of their time waiting for
each other. If their arrivals are known in advance, they can run thousands of events in one window.
The network actor does not trust a prediction, and checks it against the messages that the node
actors really send (`windowed.py`).
"""

from typing import Final, NamedTuple

import msgspec

from capray.simulation.events import FAULT, Entry
from capray.simulation.trial import Trial

# A predicted window ends after about this many arrivals, because the recorder and the network actor
# hold all messages of a window in memory.
WINDOW_ARRIVALS = 4_000
STEPS: Final = 100  # The recorder counts the arrivals this many times in a trial.
MOST_BYTES = 32_000_000  # A trial with more arrivals than this gets no prediction.

_encode: Final = msgspec.msgpack.Encoder().encode


class PredictedWindow(NamedTuple):
    """The messages that each node is expected to receive in one interval of virtual time.

    The messages were recorded in another run. Knowing them in advance lets the nodes run on Ray
    actors without waiting for each other.

    The interval begins where the previous one ended and excludes `end_us`. `arrivals` has one
    encoded list for each node.
    """

    end_us: int
    arrivals: tuple[bytes, ...]


Prediction = list[PredictedWindow]  # Consecutive windows from the beginning of a trial.


def encode_fault(entry: Entry) -> Entry:
    """Convert a node's fault event, such as a crash, to the tuple format of an arriving message.

    The Ray actor that runs the node then needs only one decoder for both.
    """
    return (*entry[:5], _encode(entry[5:]), 0, 0, 0)


def encode_arrivals(events: list[Entry], nodes: int) -> tuple[bytes, ...]:
    """Group `events` by their receiving node, and return one encoded list for each node.

    Events that the network handles itself, such as TCP timers, are left out.
    """
    # The network's own events have the node -1, so they go into the extra list.
    by_node: list[list[Entry]] = [[] for _ in range(nodes + 1)]
    for event in events:
        by_node[event[1]].append(
            event if event[2] != FAULT or event[1] < 0 else encode_fault(event)
        )
    return tuple([_encode(arrivals) for arrivals in by_node[:nodes]])


def prediction_size_in_bytes(prediction: Prediction) -> int:
    """Return the size in bytes of the message arrivals that were recorded to speed up a rerun."""
    return sum([len(encoded) for window in prediction for encoded in window.arrivals])


class ArrivalRecorder:
    """A runner for a local trial that records which messages arrive at each node, and when.

    The attribute `prediction` holds the recording, which speeds up a rerun on Ray actors. Nothing
    is recorded unless `enabled` is true.
    """

    def __init__(self, enabled: bool = True) -> None:
        self.enabled = enabled
        self.prediction: Prediction = []

    def advance(self, trial: Trial, until: int) -> None:
        """Run `trial` up to and including the time `until`, and record the message arrivals."""
        step = trial.scenario.end_us // STEPS + 1
        while self.enabled and trial.now < until:
            events: list[Entry] = []
            trial.arrivals = events
            while trial.now < until and len(events) < WINDOW_ARRIVALS:
                trial.advance(min(until, trial.now + step))
            trial.arrivals = None
            self._append_predicted_window(trial.now + 1, events, trial.scenario.hosts)
        trial.advance(until)

    def run_to_end(self, trial: Trial) -> None:
        """Run `trial` to its end, including any extra time that the cluster needs to recover."""
        while trial.now < trial.end_us:
            self.advance(trial, trial.end_us)

    def _append_predicted_window(self, end_us: int, events: list[Entry], nodes: int) -> None:
        try:
            self.prediction.append(PredictedWindow(end_us, encode_arrivals(events, nodes)))
            self.enabled = prediction_size_in_bytes(self.prediction) <= MOST_BYTES
        except Exception:  # noqa: BLE001  # For example, an integer has more than 64 bits.
            self.enabled = False
        if not self.enabled:
            self.prediction = []
