"""Render "Make Redis lose a write", the three-click demo on the gallery's front page.

The story in `front_demo.toml` is simulated for Redis and etcd when the site is built. Each click
only reveals the next prerendered picture, so the visitor does not wait for a simulation.
"""

from html import escape
from pathlib import Path
from typing import NamedTuple

from capray.addons.play.animation.anomalies import CALM_US
from capray.addons.play.animation.recorder import Animation
from capray.addons.play.site.machines_svg import machines_svg
from capray.addons.play.site.story_events import NONE, OK, WRONG, animations_of
from capray.addons.play.site.story_presentation import StoryPresentation, load_presentation
from capray.common.theme import ValueColours

FILE = Path(__file__).with_suffix(".toml")
PICTURE = "lose.svg"
NAMES = ("Redis <small>simulated</small>", "etcd <small>the same clicks</small>")
CLICKS = """
<section class="clicks" aria-label="Make Redis lose a write" aria-live="polite">{}</section>"""
STEP = """
<div class="step {on}"{hidden}><div class="say"><p>{says}</p><span>{then}</span></div>
<div class="sides">{sides}</div></div>"""
SIDE = '<div class="{kind}"><h2>{name}</h2>{machines}<b>{told}</b></div>'
BUTTON = '<button class="go" type="button">{}</button>'
DONE = """<b>You did it.</b> Redis said ok to cleo, and threw her write away (a lost write).
<small>etcd lost nothing, but left her without an answer. While the network is cut (a network
partition), no database can answer everybody (availability) and keep its word (consistency). That is the CAP theorem.</small>"""
AFTER = f"""<a class="also" href="{PICTURE}" download>The picture</a>
<button class="also again" type="button">Once more</button>"""
# The same cluster as in the demo.
LIVE_CLUSTER = "play.html#policy=redis&amp;policy=etcd&amp;nodes=5"
TOUCH = f'<a class="go" href="{LIVE_CLUSTER}">Now break it your own way</a>'
LESSON = '<a class="go" href="lesson.html">Why? The lesson</a>'


class Step(NamedTuple):
    """One screen of the front page's demo, which shows the nodes at time `at`.

    `caption` is the caption, `press` is the button's label, and `click` is the number of the click (0
    on the last screen). `on` is a CSS class, which selects the part of the picture that is also
    clickable.
    """

    at: int
    click: int
    caption: str
    press: str
    on: str


def load_demo_story() -> StoryPresentation:
    """Simulate the story of the front page's demo for Redis and etcd."""
    return load_presentation(FILE)


def render_front_demo(presentation: StoryPresentation, touch: bool = False) -> str:
    """Return the HTML section of the three-click demo. `touch` says whether the site includes the
    interactive page play.html.
    """
    shown, value_colours = presentation.groups[0].player_data, ValueColours()
    free, cut, buys, _, asks = (scene.at for scene in shown.scenes)
    steps = (
        Step(
            free + CALM_US,
            1,
            "One seat is free, and five machines know it. ★ leads.",
            "Cut A off",
            "on-a",
        ),
        Step(cut + CALM_US, 1, "A is alone. Half a minute passes…", "", "waits"),
        Step(
            buys - 1,
            2,
            "The others chose a new leader. Cleo is still with A.",
            "Cleo buys the seat at A",
            "on-a",
        ),
        Step(
            buys + CALM_US,
            3,
            "Redis sells her the seat. etcd does not answer.",
            "Mend the network",
            "on-cut",
        ),
        Step(asks, 0, DONE, "", "done"),
    )
    drawn: list[str] = []
    for step in steps:
        sides = (
            SIDE.format(
                name=name,
                machines=machines_svg(animation, shown.keys[0], step.at, value_colours),
                **dict(zip(("kind", "told"), map(escape, _write_caption(animation, buys, step)))),
            )
            for name, animation in zip(NAMES, animations_of(shown))
        )
        count = f'<small class="faint">Click {step.click} of 3</small>' if step.click else ""
        then = BUTTON.format(step.press) if step.press else ""
        drawn.append(
            STEP.format(
                on=step.on,
                hidden=" hidden" if drawn else "",
                says=count + step.caption,
                then=then if step.click else (TOUCH if touch else LESSON) + AFTER,
                sides="".join(sides),
            )
        )
    return CLICKS.format("".join(drawn))


def _write_caption(animation: Animation, buys: int, step: Step) -> tuple[str, str]:
    """Return the CSS class and the caption for the result of Cleo's write, which is made at time
    `buys`. On the last screen, the caption says whether the write survived.
    """
    [write] = [op for op in animation.asked if op.at == buys]
    if step.at < buys:
        return "", ""
    if step.click:
        return (OK, "cleo is told: ✓ ok") if write.type == "ok" else (NONE, "cleo gets no answer")
    if write.lost:
        return WRONG, "her seat is free again"
    return OK, "her seat is hers" if write.type == "ok" else "nobody was promised anything"
