"""The skeleton and the styles of the self-contained pages, such as those of `capray choose`."""

from html import escape

from capray.common import theme

PAGE = """<!doctype html>
<html lang="en"><head><meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="{policy}">
<title>{title}</title>{head}
<style>{style}</style></head>
<body>{body}{script}</body></html>
"""
# The Content-Security-Policy keeps a page from loading anything from other sites.
POLICY = (
    "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; img-src data:; "
    "frame-src 'self'"
)
STYLE = """\
/* Base styles of the self-contained static pages. */
* { box-sizing: border-box; }
body { margin: 0 auto; max-width: 1160px; padding: 22px 28px 60px; color: var(--ink); background: var(--paper);
  font: 16px/1.45 system-ui, -apple-system, "Segoe UI", "DejaVu Sans", sans-serif; }
h1 { font-size: 30px; line-height: 1.2; margin: 0 0 8px; letter-spacing: -.01em; text-wrap: balance; }
h2 { font-size: 20px; margin: 34px 0 8px; }
p { margin: 4px 0 12px; max-width: 80ch; } a { color: var(--answered); } small, .faint { color: var(--faint); }
pre { font: 14px/1.5 ui-monospace, "DejaVu Sans Mono", monospace; background: var(--card); border: 1px solid var(--rule); border-radius: 8px;
  padding: 10px 14px; white-space: pre-wrap; overflow-wrap: anywhere; margin: 12px 0; }
pre[tabindex] { white-space: pre; overflow-x: auto; } /* Python code, whose indentation matters */
@media (max-width: 760px) { body { padding: 14px 12px 40px; } h1 { font-size: 23px; } h2 { font-size: 18px; } }
"""


def html_page(title: str, body: str, style: str = "", script: str = "", head: str = "") -> str:
    """Wrap `body` in a self-contained HTML document with capray's colours and shared styles."""
    return PAGE.format(
        policy=POLICY,
        title=escape(title),
        head=head,
        style=f"{theme.css()}\n{STYLE}{style}",
        body=body,
        script=f"<script>{script}</script>" if script else "",
    )
