"""The one page, whole: style, script and films in a single file that opens offline.

Decides: how the parts in web/ become one file.
May not know: stories, servers.
"""

from __future__ import annotations

import base64
import gzip
import html
import re
from collections.abc import Mapping
from importlib.resources import files
from string import Template

import msgspec

from capray import theme
from capray.play.films.side_by_side_state import PlayerData

# each after those that it imports
MODULES = (
    "clock",
    "ring",
    "people",
    "outcome",
    "figures",
    "money",
    "hands",
    "banner",
    "server",
    "main",
)
# nothing is asked of anyone but the page's own server, and a saved page asks nobody
ALLOWED = "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; img-src data:"
LARGEST_PLAIN = 500_000  # bytes of films that stand in a page as they are
_IMPORT = re.compile(r"^import [^;]*;\n", re.MULTILINE)
_EXPORT = re.compile(r"^export (?=(async )?(function|const|class|let)\b)", re.MULTILINE)
_EXPORTED = re.compile(r"^export \{[^}]*\};\n", re.MULTILINE)


def render_player_page(
    shown: PlayerData, after: Mapping[str, str] = {}, command: str = "capray play"
) -> str:
    """A page that plays these films; `shown.live`: and asks its server for others. `after`: pages
    beside it to which the last step leads, with what each link says; `command`: that it proposes,
    if any."""
    links = [f'<a href="{html.escape(to)}">{html.escape(says)}</a>' for to, says in after.items()]
    if command:
        links.append(f"<span>Now your own: <code>{html.escape(command)}</code></span>")
    data = (
        _packed(msgspec.json.encode(shown))
        .decode()
        .replace("</", "<\\/")
        .replace("<!--", "<\\u0021--")
    )
    return Template(read_web_asset("page.html")).substitute(
        POLICY=ALLOWED + ("; connect-src 'self'" if shown.live else ""),
        TITLE=html.escape(shown.title),
        STYLE=f"{theme.css()}\n{read_web_asset('style.css')}",
        SHOWN=data,
        AFTER=" ".join(links),
        SCRIPT=script(),
    )


def _packed(data: bytes) -> bytes:
    """Films as JSON; where they are large, as a JSON text of their gzipped bytes in base64."""
    if len(data) <= LARGEST_PLAIN:
        return data
    return b'"' + base64.b64encode(gzip.compress(data, mtime=0)) + b'"'


def script() -> str:
    """The modules as one: their names differ, so what one imports of another is simply there."""
    return "\n".join(
        _EXPORTED.sub("", _EXPORT.sub("", _IMPORT.sub("", read_web_asset(f"{name}.js"))))
        for name in MODULES
    )


def read_web_asset(name: str) -> str:
    """A file of web/."""
    return (files("capray.play") / "web" / name).read_text(encoding="utf-8")
