"""Render the front page of the gallery.

The page has the three-click demo, entry points for six kinds of reader, a card for each incident, a
sample policy and the headline figure. All links are relative and the page makes no network
requests, so it works from any web server and from the local disk.
"""

import re
from collections import Counter
from collections.abc import Iterable, Mapping
from html import escape
from pathlib import Path
from typing import NamedTuple

from capray.addons.play.player_page import read_web_asset
from capray.addons.play.site.front_demo import LIVE_CLUSTER
from capray.addons.play.site.incidents import chapters, featured_incidents
from capray.addons.play.site.machines_svg import machines_svg
from capray.addons.play.site.share_card import worst_event_index
from capray.addons.play.site.story_events import animations_of, list_story_events
from capray.addons.play.site.story_page import static_page
from capray.addons.play.site.story_presentation import StoryPresentation
from capray.common.theme import ValueColours
from capray.policies.display_names import policy_name
from capray.policies.profiles import registered_profile

FRAMES = 7  # The largest number of frames in a card's animation.
TITLE = "Make Redis lose a write: capray, the CAP theorem measured"
DESCRIPTION = (
    "capray is a simulator that shows what databases such as Redis, etcd, Kafka and PostgreSQL do "
    "when their network is cut (a network partition). It measures how many requests fail and how "
    "many answers are wrong."
)
HEAD = f"""
<meta name="description" content="{DESCRIPTION}"><meta property="og:title" content="{TITLE}">
<meta property="og:description" content="{DESCRIPTION}">"""
LIVE_LINKS = f"""
<a href="{LIVE_CLUSTER}">Touch a cluster</a><a href="own.html#do=majority">Exercises</a>"""
INDEX = """
<header><b>capray</b><a href="lesson.html">Lesson</a><a href="#incidents">Incidents</a>{live}
<a class="far" href="#own">Your own store</a><a class="far" href="#measured">Measured</a>
<a href="#install">Install</a></header>
<main><p class="what">{description} <a href="#install">Install it on your computer.</a></p>
<h1>Make Redis lose a write</h1>
<p class="lead faint">Three clicks, and you have seen the CAP theorem happen.</p>{clicks}
<nav class="who" aria-label="Where to begin">
<a href="lesson.html"><b>New to CAP?</b>Two people buy one seat. 2 minutes.</a>
<a href="#incidents"><b>Had an outage?</b>{count} cases, and what helps.</a>
<a href="#measured"><b>Need a slide?</b>All databases in one picture.</a>
<a href="#own"><b>Wrote a store?</b>See what a cut does to it.</a>
<a href="report.html"><b>Need numbers?</b>Every database, every length of a cut.</a>
<a href="#log"><b>Have a log?</b>Was it one truth (linearizable)?</a></nav>
<h2 id="incidents">{count} cases of what goes wrong</h2>
<p class="faint">The cases come from outage reports, bug reports, manuals and courses. Each case
plays step by step, and says what helps.</p>
<div class="chips"><span>what broke</span>{harms}</div>
<div class="chips"><span>database</span>{databases}</div>
<div class="cards">{cards}</div><p class="none faint" hidden>No incident is both.</p>
<button class="go all" type="button" hidden>Show all {count}</button>
<h2 id="own">Write your own store</h2>
<p class="faint">These {lines} lines are a whole store. Each machine keeps what it hears.</p>
<div class="own"><pre tabindex="0">{code}</pre><div><h3>Save it as notes.py, and cut its network</h3>
<pre>capray run --policy notes:Notes \\\n  --partition leader-minority --for 20s</pre>
<p class="answer">{met}</p>
<p>Nobody tells a machine what it missed. Mend that, and run it again.</p>{touch}</div></div>
<h2 id="measured">Measured</h2><p class="faint">{sentence}</p>
<div class="figure"><div class="desk">{wide}</div><div class="phone">{narrow}</div></div>
<p><a class="go" href="report.html">Every length of the cut</a>
<a class="also" href="headline.svg" download>The picture for a slide, SVG</a></p>
<h2 id="log">Check your own log</h2>
<p class="faint">What the clients of a real database asked and were told, as CSV, JSON lines or
Jepsen's EDN. capray says whether one copy could have given those answers, and if not, which.</p>
<pre>capray check history.csv --figure why.html</pre>
<h2 id="install">Install capray</h2>
<p>You need Python 3.14, git, and Linux or another Unix. capray is not on PyPI, so clone
its git repository and run these commands in the clone. The last command compares nine databases
and writes a report.</p>
<pre>python3.14 -m venv .venv
source .venv/bin/activate
pip install -c constraints.txt -e .
capray sweep</pre></main>
<footer class="faint">
The machines are simulated, and the databases' protocols written anew.</footer>"""
TOUCH = '<p><a class="go" href="own.html#do=notes">Run it here, and break it</a></p>'
CARD = """
<a class="card" href="{name}.html" data-still="{still}" data-is="{harm}|{database}">
<div class="preview">{frames}<span class="bar"></span></div>
<div class="about"><h3>{title}</h3><p>{line}</p><small>{database}</small></div></a>"""
_IS = re.compile(r'data-is="(.*?)\|(.*?)"')  # Extracts a card's kind of failure and its database.
FRAME = """<div class="frame {kind}{on}"><span class="says">{says}</span>{machines}
<span class="heard">{told}</span></div>"""
CHIP = '<button type="button" aria-pressed="false" data-is="{0}">{0} <small>{1}</small></button>'


class HeadlineFigure(NamedTuple):
    """The headline result of the sweep: a sentence, and SVG figures for wide and narrow windows."""

    sentence: str
    wide: str
    narrow: str


def index_page(
    cards: Mapping[str, str],
    lesson: str | Mapping[str, str],
    measured: HeadlineFigure,
    met: str = "",
    touch: bool = False,
) -> str:
    """Return the HTML of the gallery's front page.

    `cards` maps each incident's name to the HTML of its card. `lesson` is the HTML of the
    three-click demo, or a mapping whose entry "lesson.svg" is shown instead. `met` is a sentence on
    how the sample policy behaves in a network partition. `touch` says whether the site includes the
    interactive pages play.html and own.html.
    """
    kinds = _IS.findall("".join(cards.values()))
    order = dict.fromkeys([*(name for name in featured_incidents() if name in cards), *cards])
    code = sample_policy_code()
    body = INDEX.format(
        description=DESCRIPTION,
        live=LIVE_LINKS if touch else "",
        clicks=lesson if isinstance(lesson, str) else lesson["lesson.svg"],
        count=len(cards),
        harms=_chips(Counter(harm for harm, _ in kinds).items()),
        databases=_chips(Counter(database for _, database in kinds).most_common()),
        cards="".join(cards[name] for name in order),
        lines=code.count("\n") + 1,
        code=escape(code),
        met=escape(met),
        touch=TOUCH if touch else "",
        sentence=escape(measured.sentence),
        wide=measured.wide,
        narrow=measured.narrow,
    )
    return static_page(
        TITLE,
        body,
        read_web_asset("site.css") + read_web_asset("gallery.css"),
        read_web_asset("gallery.js"),
        HEAD,
    )


def sample_policy_code() -> str:
    """Return the source of the sample policy on the gallery's front page, without its module
    docstring.
    """
    source = Path(__file__).with_name("sample_policy.py").read_text(encoding="utf-8")
    return source.split('"""')[2].strip()


def _chips(counted: Iterable[tuple[str, int]]) -> str:
    return "".join(CHIP.format(name, count) for name, count in counted)


def incident_card(presentation: StoryPresentation) -> str:
    """Return the HTML of an incident's card on the front page, which is a short animation of the
    incident's first database.
    """
    shown = presentation.groups[0].player_data
    animation, value_colours, events = (
        animations_of(shown)[0],
        ValueColours(),
        list_story_events(shown),
    )
    still = worst_event_index(events)
    first = max(0, min(still - 3, len(events) - FRAMES))
    frames = [
        FRAME.format(
            kind=event.cells[0].kind,
            on=" on" if i == still else "",
            says=escape(f"{event.broke} {event.description}".strip()),
            machines=machines_svg(
                animation, event.key, event.cells[0].at, value_colours, event.cells[0].answered
            ),
            told=escape(event.cells[0].summary),
        )
        for i, event in enumerate(events)
        if first <= i < first + FRAMES
    ]
    harm = next(
        chapter.title
        for chapter in chapters()
        for incident in chapter.incidents
        if incident.file == presentation.name
    )
    plain_name = policy_name(presentation.policy, len(animation.names), plain=True)
    database = registered_profile(presentation.policy).product or plain_name
    return CARD.format(
        name=presentation.name,
        still=still - first,
        harm=escape(harm),
        database=escape(database),
        frames="".join(frames),
        title=escape(presentation.title),
        line=escape(presentation.summary),
    )
