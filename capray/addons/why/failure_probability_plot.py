"""The figure of `capray why`: the probability of the failure over the time of a trial.

The curve shows the fraction of forks from each time that reproduced the failure, with confidence
intervals. It is drawn below the trial's requests and shares their time axis.
"""

from collections.abc import Mapping
from html import escape

from capray.addons.why.bad_outcomes import FAILURES
from capray.addons.why.describe_findings import explain_bad_outcome, format_event_time
from capray.addons.why.root_cause_search import ForkResult, Why
from capray.common.theme import LIGHT, css
from capray.explaining.trial.summary import TrialSummary
from capray.plotting.drawing.canvas import PAGE, render_responsive
from capray.plotting.single_trial.request_strips import StripsDrawing
from capray.replica import SECOND as S

# The height of the curve in pixels, in the wide and the narrow layout.
HIGH = {True: 110, False: 90}
NEAR = 9  # Of points that are closer than this many pixels, only one shows its confidence interval.
SECTION = """
<section id=why><h2>Cause of the failure</h2><p>{said}</p>
{drawn}</section>"""
ALONE = """<!doctype html><html lang=en><meta charset=utf-8>
<meta name=viewport content="width=device-width"><title>{title}</title>
<style>{css}body{{margin:24px auto;max-width:1000px;padding:0 16px;background:var(--paper)}}
svg{{max-width:100%;height:auto}}.phone{{display:none}}
@media(max-width:600px){{.desk{{display:none}}.phone{{display:block}}}}</style>
{drawn}</html>"""


def draw_why(
    trial: TrialSummary, why: Why, name: str, wide: bool = True, colours: Mapping[str, str] = LIGHT
) -> str:
    """Draw a trial's requests and its failure probability as an SVG with the heading `name`."""
    figure = ProbabilityDrawing(trial, wide, colours)
    sentences = explain_bad_outcome(why)
    figure.heading(name, sentences[:-1])
    figure.y += 20
    figure.sides()
    figure.line(why)
    figure.seconds()
    figure.legend()
    return figure.svg(f"{name}: {' '.join(sentences)}")


def why_section(trial: TrialSummary, why: Why) -> str:
    """Render the explanation and the failure probability as a section of a trial's HTML report."""
    drawn = render_responsive(lambda wide: _line_alone(trial, why, wide))
    explanation = "<br>".join(escape(sentence) for sentence in explain_bad_outcome(why))
    return SECTION.format(said=explanation, drawn=drawn)


def _line_alone(trial: TrialSummary, why: Why, wide: bool) -> str:
    figure = ProbabilityDrawing(trial, wide, PAGE)
    figure.line(why)
    figure.seconds()
    return figure.svg(explain_bad_outcome(why)[1])


def why_page(trial: TrialSummary, why: Why, name: str) -> str:
    """Render the figure of `capray why` as a self-contained HTML page."""
    drawn = render_responsive(lambda wide: draw_why(trial, why, name, wide, PAGE))
    return ALONE.format(title=escape(name), css=css(), drawn=drawn)


class ProbabilityDrawing(StripsDrawing):
    """A drawing of a trial's request strips that can add the failure probability below them."""

    def line(self, why: Why) -> None:
        """Draw the fraction of forks from each time that reproduced the failure."""
        high = HIGH[self.wide]
        self.y += 40
        label = f"percentage that {FAILURES[why.end].did}"
        if self.wide:
            self.text(self.left, f"Forks of the trial from this time: {label}", 12.5)
        else:
            self.text(self.left, "Forks of the trial from this time:", 12.5, down=-16)
            self.text(self.left, label, 12.5)
        self.y += 10
        top, bottom = self.y, self.y + high
        for share in (0, 0.5, 1):
            y = bottom - high * share
            self.path(f"M{self.left:g} {y:.1f}H{self.width:g}", "rule", 1)
            tick_label = f"{share:.0%}"
            self.text(self.left - 9, tick_label, 12, "faint", anchor="end", down=y + 4 - self.y)
        places = [(self._x(point), bottom - high * point.share, point) for point in why.points]
        for x, _, point in self._spaced_points(places):
            low, up = (bottom - high * share for share in point.range)
            self.path(f"M{x:.1f} {low:.1f}V{up:.1f}", "stale", 5, 'opacity=".35"')
        way = "L".join(f"{x:.1f} {y:.1f}" for x, y, _ in places)
        self.path(f"M{way}H{self.width:g}", "stale", 2.2, 'stroke-linejoin="round"')
        for x, y, _ in places:
            self.path(f"M{x:.1f} {y:.1f}h0", "stale", 6, 'stroke-linecap="round"')
        if why.turn is not None:
            self._mark_decisive_event(why, top, bottom)
        self.y = bottom + 4

    def _x(self, point: ForkResult) -> float:
        return min(self.width, self.at(max(0, point.at) / S))

    def _spaced_points(
        self, places: list[tuple[float, float, ForkResult]]
    ) -> list[tuple[float, float, ForkResult]]:
        """Select points whose confidence bars do not overlap, preferring those with more forks."""
        chosen: list[tuple[float, float, ForkResult]] = []
        for candidate in sorted(places, key=lambda place: -place[2].runs):
            if candidate[2].runs and all(abs(candidate[0] - other[0]) >= NEAR for other in chosen):
                chosen.append(candidate)
        return chosen

    def _mark_decisive_event(self, why: Why, top: float, bottom: float) -> None:
        """Draw a labelled vertical line at the time of the decisive event."""
        assert why.turn is not None
        x = self._x(why.turn[1])
        self.path(f"M{x:.1f} {top - 4:.1f}V{bottom + 4:.1f}", "ink", 1.4)
        label = f"decisive event at {format_event_time(round(why.turn[1].at, -3))}"
        right = x > self.width - 190
        self.text(
            x + (-7 if right else 7),
            label,
            12.5,
            weight=700,
            anchor="end" if right else "start",
            down=(bottom - top) / 2 + 16,
        )
