"""Draw the result of experiments/two_nodes.py for results/README.md."""

from capray.common.theme import LIGHT
from capray.explaining.trial.summary import summarize_trial
from capray.plotting.drawing.canvas import Drawing
from capray.plotting.single_trial.request_strips import StripsDrawing
from capray.sweep.results import Results
from capray.sweep.running.trial_replay import replay
from capray.sweep.study_framework.scripts import load_script

CHOSEN = {"C": "consistency", "A": "availability"}


def draw_two_nodes(results: Results) -> str:
    """Return an SVG with a timeline of the requests at A and B for each of the two databases."""
    script = load_script("two_nodes")
    manifest, rows = results.manifest(), results.rows()
    parts, top = [], 10.0
    for choice, policy, _, _ in script.CHOICES:
        own = [row for row in rows if row["label"] == f"{choice}: {policy}"]
        row = min(own, key=lambda row: (-row["duration_us"], row["seed"]))
        strips = StripsDrawing(summarize_trial(replay(manifest, row)), True, LIGHT)
        strips.heading(f"Choosing {CHOSEN[choice]}: {script.NAMES_OF[choice]}", [])
        strips.y += 10
        strips.sides()
        strips.seconds()
        strips.legend()
        parts.append(f'<g transform="translate(20 {top:g})">{"".join(strips.parts)}</g>')
        top += strips.y + 20
    figure = Drawing(strips.width + 40, LIGHT)
    figure.parts, figure.y = (
        [f'<rect width="100%" height="100%" fill="{LIGHT["paper"]}"/>', *parts],
        top,
    )
    return figure.svg("The requests at nodes A and B before, during and after a network partition")
