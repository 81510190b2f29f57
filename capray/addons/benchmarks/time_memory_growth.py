"""Benchmark how time and memory grow with messages, nodes (3 to 100) and trials in flight.

`capray bench` prints the points and can plot them.

- Each point runs the workload of capray.addons.benchmarks.simpy_ray_baselines on the engine `local`. The
  trials in flight advance in turns.
- Time is CPU time. Memory is what the trials hold at their end. It is traced in a separate run,
  because tracing slows the program down.
- A client's request and its response count as messages, because they are a fifth of all messages in
  a small cluster.
- Every point of the curve of trials in flight runs the same trials. Only the number of trials that
  exist at once differs.
"""

import gc
import time
import tracemalloc
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from capray.addons.benchmarks.simpy_ray_baselines import (
    Figure,
    make_growth_results,
    quorum_scenario,
)
from capray.scenario.scenario import Scenario
from capray.simulation.trial import Trial

SIZE = 120_000  # The approximate number of messages per point.
# The minimum number of messages per link. Setting up a link costs as much as two messages.
A_LINK = 90
NODES = (3, 5, 10, 25, 50, 100)
IN_FLIGHT = (1, 8, 64, 512)
OF_A_TRIAL = 4_000  # The approximate number of messages of each trial in flight.
RATE = 32_000  # Messages per second of simulated time.
MESSAGES = (15_000, 60_000, 240_000)
# The simulated time for which a trial runs before the next trial's turn, about 2,000 messages.
TURN_US = 50_000


class Point(NamedTuple):
    """One point of a scaling curve, with its message count, CPU seconds and memory."""

    x: int
    messages: int
    seconds: float
    held: int  # In bytes.

    @property
    def message_us(self) -> float:
        """The CPU time per message, in microseconds."""
        return 1e6 * self.seconds / self.messages


def make_sized_scenario(nodes: int, messages: float) -> Scenario:
    """Build the benchmark scenario for `nodes` nodes with about `messages` messages in total.

    An operation takes two round trips to all peers and two client messages. The message rate is the
    same at every size, so that the number of messages in flight does not change along a curve.
    """
    seconds = messages / RATE
    operations = messages / (4 * (nodes - 1) + 2)
    return quorum_scenario(
        nodes, f"{max(1, round(seconds * 1000))}ms", max(0.01, operations / nodes / seconds)
    )


def start_warm_trials(scenario: Scenario, trials: int, first: int = 0) -> list[Trial]:
    """Create `trials` trials with seeds from `first`, and run the first third of each.

    This warm-up sets up the links, which costs as much as two messages per link.
    """
    flying = [Trial(scenario, seed) for seed in range(first, first + trials)]
    for trial in flying:
        trial.advance(scenario.duration_us // 3)
    return flying


def finish(flying: list[Trial]) -> None:
    """Run the trials to their end, advancing each in turn by TURN_US."""
    end = flying[0].scenario.end_us
    for until in range(flying[0].now, end + TURN_US, TURN_US):
        for trial in flying:
            trial.advance(min(until, end))


def count_trial_messages(flying: list[Trial]) -> int:
    """Count the trials' messages so far, including the clients' requests and responses."""
    return sum(
        trial.network.messages + 2 * sum(len(node.client.history) for node in trial.nodes)
        for trial in flying
    )


def time_trials(scenario: Scenario, trials: int, of: int) -> tuple[float, int]:
    """Run `of` trials, `trials` at a time, and return their CPU seconds and messages after warm-up."""
    seconds, messages = 0.0, 0
    for first in range(0, of, trials):
        flying = start_warm_trials(scenario, trials, first)
        before, began = count_trial_messages(flying), time.process_time()
        finish(flying)
        seconds += time.process_time() - began
        messages += count_trial_messages(flying) - before
    return seconds, messages


def measure_scaling_point(
    x: int, scenario: Scenario, trials: int = 1, turns: int = 2, of: int = 0
) -> Point:
    """Measure the point at `x` with `trials` trials in flight.

    The time is the fastest of `turns` runs of `of` trials, or of `trials` trials if `of` is 0. One
    more run measures the memory.
    """
    best, messages = min(time_trials(scenario, trials, of or trials) for _ in range(turns))
    gc.collect()
    tracemalloc.start()
    flying = start_warm_trials(scenario, trials)
    finish(flying)
    held, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    return Point(x, messages, best, held)


def measure_scaling_curves() -> dict[str, list[Point]]:
    """Measure the three scaling curves, and return their points by the name of the x axis."""
    sizes = {nodes: max(SIZE, A_LINK * nodes * (nodes - 1)) for nodes in NODES}
    small, most = make_sized_scenario(5, OF_A_TRIAL), max(IN_FLIGHT)
    return {
        "messages": [
            measure_scaling_point(count, make_sized_scenario(5, count)) for count in MESSAGES
        ],
        "nodes": [
            measure_scaling_point(nodes, make_sized_scenario(nodes, size))
            for nodes, size in sizes.items()
        ],
        "trials in flight": [
            measure_scaling_point(trials, small, trials, of=most) for trials in IN_FLIGHT
        ],
    }


MEMORY: dict[str, tuple[str, Callable[[Point], float]]] = {
    "messages": ("MB held", lambda point: point.held / 1e6),
    "nodes": ("MB held a node", lambda point: point.held / point.x / 1e6),
    "trials in flight": ("MB held a trial", lambda point: point.held / point.x / 1e6),
}
_MEMORY_AXIS_TITLES = {
    "messages": "MB held",
    "nodes": "MB held per node",
    "trials in flight": "MB held per trial",
}


def curves_to_bench_results(found: dict[str, list[Point]]) -> Iterator[Figure]:
    """Convert the curves to benchmark results, with each curve's first point as its baseline."""
    for against, points in found.items():
        name, than, (unit, memory) = against.replace(" ", "_"), f"{{}} {against}", MEMORY[against]
        times = ((point.x, point.message_us) for point in points)
        yield from make_growth_results(f"curve_time_{name}_{{}}", "us/message", than, times)
        held = ((point.x, memory(point)) for point in points)
        yield from make_growth_results(f"curve_memory_{name}_{{}}", unit, than, held)


def scaling_figures() -> Iterator[Figure]:
    """Yield time and memory against messages, nodes and trials in flight.

    The time per message should stay constant to within 20%.
    """
    yield from curves_to_bench_results(measure_scaling_curves())


def draw(found: dict[str, list[Point]], path: str) -> None:
    """Plot the scaling curves into the file `path`."""
    import plotly.graph_objects as go
    from plotly.subplots import make_subplots

    from capray.plotting.drawing.style import COLOURS, apply_common_layout
    from capray.reports.export.files import write_figure

    page = make_subplots(rows=2, cols=3, vertical_spacing=0.16, horizontal_spacing=0.08)
    for column, (against, points) in enumerate(found.items(), 1):
        _, memory = MEMORY[against]
        xs = [point.x for point in points]
        ticks = [f"{x // 1000}k" if x >= 10_000 else str(x) for x in xs]
        time_us = [point.message_us for point in points]
        held = [memory(point) for point in points]
        panels = (
            (1, time_us, "CPU time per message (µs)"),
            (2, held, _MEMORY_AXIS_TITLES[against]),
        )
        for row, ys, name in panels:
            line = go.Scatter(x=xs, y=ys, mode="lines+markers", showlegend=False)
            line.line.color = COLOURS[row - 1]
            line.hovertemplate = f"%{{x:,}} {against}<br>%{{y:.3g}} ({name})<extra></extra>"
            page.add_trace(line, row, column)
            at = {"row": row, "col": column}
            page.update_yaxes(title_text=name, rangemode="tozero", **at)
            page.update_xaxes(title_text=against, type="log", tickvals=xs, ticktext=ticks, **at)
    caption = (
        "A flat line in the top row means that the time depends only on the number of messages."
    )
    apply_common_layout(page, "Time and memory on the local engine", caption, 720, legend=False)
    write_figure(page, Path(path))
