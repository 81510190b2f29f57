"""Render the pages that run capray in the browser: play.html, own.html and a course's page.

play.html is an interactive cluster, and the other two have an editor for a policy. All styles and
scripts are inlined. The Content-Security-Policy lets a page load scripts, such as engine.js, only
from its own site or the local disk.
"""

import re
from collections.abc import Mapping, Sequence
from html import escape
from pathlib import Path
from string import Template
from urllib.parse import urlencode

import msgspec

from capray.addons.browser.course.exercise import OURS, Exercise, folders_in, read_exercise
from capray.addons.browser.packaging.engine_bundle import LICENCES
from capray.addons.play.animation.select_compared_policies import (
    MOST_NODES,
    build_session_from_dict,
    build_session_from_file,
)
from capray.addons.play.player_page import render_player_page
from capray.addons.play.site.gallery import sample_policy_code
from capray.addons.play.site.incidents import chapters
from capray.common import theme
from capray.policies import POLICIES
from capray.policies.display_names import policy_name

WEB = Path(__file__).parent / "web"
# The JavaScript modules of every page. Each module is listed after the modules that it imports.
SHARED = ("address", "carrier", "player")
ALLOWED = (
    "default-src 'none'; style-src 'unsafe-inline'; img-src data:; worker-src blob:; "
    "script-src 'self' file: 'unsafe-inline' 'wasm-unsafe-eval'; "
    "base-uri 'none'; form-action 'none'"
)
GALLERY = {"index.html": "capray", "play.html": "Touch a cluster"}
OWN_TASK = """This store promises one truth (it claims to be linearizable), but it has a mistake.
“Break it” looks for the cut (a network partition) that shows the mistake. Mend the code, or write a
store of your own. The code runs only in your browser."""
NOTES_TASK = """This is the store from the first page. It promises only that all machines give the
same answer in the end (eventual consistency), but nobody tells a machine what it missed. “Break it”
looks for the cut (a network partition) that shows this. Can you mend the code?"""


def gallery_pages() -> dict[str, str]:
    """Return the HTML of the gallery's interactive pages, keyed by file name."""
    sample = Exercise(
        name="",
        title="A store of your own",
        task=OWN_TASK,
        code=(OURS / "sample.py").read_text(encoding="utf-8"),
        claims=[],
        faults=["partition"],
        sizes=[],
        checks=[],
    )
    notes = msgspec.structs.replace(
        sample,
        name="notes",
        title="The smallest store",
        task=NOTES_TASK,
        code=sample_policy_code() + "\n",
        claims=["eventual"],
    )
    tasks = [sample, notes, *map(read_exercise, folders_in(OURS))]
    return {"play.html": _touch_page(tasks), "own.html": render_editor_page(tasks, GALLERY)}


def _touch_page(tasks: Sequence[Exercise]) -> str:
    stories = [
        f'<optgroup label="{escape(chapter.title)}">'
        + _options({incident.file: incident.title for incident in chapter.incidents})
        + "</optgroup>"
        for chapter in chapters()
    ]
    names = {name: policy_name(name, None, plain=True) for name in POLICIES}
    lesson = build_session_from_file(None, [], [], {}).show()
    body = Template(_text("touch.html")).substitute(
        STORIES="".join(stories),
        POLICIES=_options(dict(sorted(names.items(), key=lambda entry: entry[1].lower()))),
        MOST=MOST_NODES,
        FILMS=_json(msgspec.structs.replace(lesson, live=True)),
    )
    links = _links(GALLERY, "play.html") + _task_links(tasks, "own.html")
    return _page("Touch a cluster", links, body, "touch")


def render_editor_page(tasks: Sequence[Exercise], beside: Mapping[str, str] = {}) -> str:
    """Return the HTML of a page with a policy editor for `tasks`, which opens with the first task.
    `beside` maps the URLs of further navigation links to their texts.
    """
    public = [task.without_solution() for task in tasks]
    body = Template(_text("own.html")).substitute(TASKS=_json(public), MOST=MOST_NODES)
    links = _links(beside) + _task_links(tasks)
    return _page(tasks[0].title, links, body, "drafts", "editor", "own")


def _page(title: str, links: str, body: str, *modules: str) -> str:
    empty = build_session_from_dict({"policy": "rdbms", "nodes": 1, "workload": {"rate": 0}}).show()
    script = "\n".join(_text(f"{name}.js") for name in (*SHARED, *modules))
    return Template(_text("page.html")).substitute(
        POLICY=ALLOWED,
        TITLE=escape(title),
        STYLE=f"{theme.css()}\n{_text('style.css')}",
        LINKS=links,
        LICENCES=LICENCES,
        BODY=body,
        PLAYER=_json(render_player_page(empty)),
        SCRIPT=re.sub(r"^import [^;]*;\n|^export ", "", script, flags=re.MULTILINE),
    )


def _links(pages: Mapping[str, str], here: str = "") -> str:
    current = {here: ' aria-current="page"'}
    return "".join(
        f'<a href="{escape(to)}"{current.get(to, "")}>{escape(label)}</a>'
        for to, label in pages.items()
    )


def _task_links(tasks: Sequence[Exercise], file: str = "") -> str:
    return "".join(
        f'<a href="{file}#{escape(urlencode({"do": task.name}))}" data-task="{escape(task.name)}">'
        f"{escape(task.title)}</a>"
        for task in tasks
    )


def _options(names: Mapping[str, str]) -> str:
    return "".join(
        f'<option value="{escape(value)}">{escape(label)}</option>'
        for value, label in names.items()
    )


def _json(data: object) -> str:
    """Encode `data` as JSON that is safe inside an HTML script element."""
    return msgspec.json.encode(data).decode().replace("<", "\\u003c")


def _text(name: str) -> str:
    return (WEB / name).read_text(encoding="utf-8")
