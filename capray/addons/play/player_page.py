"""Build the player page as a single HTML file that opens offline.

The style sheet, the JavaScript modules of `web/` and the recorded animations are all inlined into
`web/page.html`. `capray play` serves this page, and the gallery writes one for each incident.
"""

import base64
import gzip
import html
import re
from collections.abc import Mapping
from importlib.resources import files
from string import Template

import msgspec

from capray.addons.play.animation.player_session import PlayerData
from capray.common import theme

# The JavaScript modules of the player. Each module is listed after the modules that it imports.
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
# The Content-Security-Policy forbids all network requests. A live page may also call its own
# server.
ALLOWED = "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; img-src data:"
LARGEST_PLAIN = 500_000  # Animation data of more than this many bytes is compressed.
_IMPORT = re.compile(r"^import [^;]*;\n", re.MULTILINE)
_EXPORT = re.compile(r"^export (?=(async )?(function|const|class|let)\b)", re.MULTILINE)
_EXPORTED = re.compile(r"^export \{[^}]*\};\n", re.MULTILINE)


def render_player_page(
    shown: PlayerData, after: Mapping[str, str] = {}, command: str = "capray play"
) -> str:
    """Return the HTML of the player with the animations in `shown` embedded.

    If `shown.live` is true, the page may request new animations from its server. `after` maps the
    URLs that are offered after the last step to their link texts. `command` is a shell command that
    the page suggests there, unless it is empty.
    """
    links = [f'<a href="{html.escape(to)}">{html.escape(label)}</a>' for to, label in after.items()]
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
    """Return small JSON data unchanged, and large data gzipped in a base64-encoded JSON string."""
    if len(data) <= LARGEST_PLAIN:
        return data
    return b'"' + base64.b64encode(gzip.compress(data, mtime=0)) + b'"'


def script() -> str:
    """Concatenate the player's JavaScript modules into one script, without imports and exports.

    This works because all top-level names in the modules are distinct.
    """
    return "\n".join(
        _EXPORTED.sub("", _EXPORT.sub("", _IMPORT.sub("", read_web_asset(f"{name}.js"))))
        for name in MODULES
    )


def read_web_asset(name: str) -> str:
    """Return the text of the file `name` in the player's `web/` directory."""
    return (files("capray.addons.play") / "web" / name).read_text(encoding="utf-8")
