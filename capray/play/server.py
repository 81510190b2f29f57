"""The page's server, on this machine alone.

Decides: who is answered. Only who asks for this very address is, and only a page that came from it
may ask for films: so no other site that a browser has open can (DNS rebinding, cross-site
requests).
May not know: stories' steps, what a page shows.
"""

from __future__ import annotations

import sys
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Lock
from typing import Any

import msgspec

from capray.errors import invalid_value
from capray.play.films.side_by_side_state import Stage
from capray.play.player_page import render_player_page
from capray.play.player_requests import handle_page_request

HOME = "127.0.0.1"
MOST_BYTES = 1_000_000  # of a request


class Server(ThreadingHTTPServer):
    """Serves one stage.  `port` 0 takes a free one."""

    daemon_threads = True

    def __init__(self, stage: Stage, port: int = 0) -> None:
        self.stage = stage
        self.busy = Lock()  # one film at a time: each takes a processor
        try:
            super().__init__((HOME, port), Handler)
        except (OSError, OverflowError) as error:
            why = getattr(error, "strerror", None) or "ports end at 65535"
            raise invalid_value("port", port, f"one that is free ({why})") from None

    @property
    def url(self) -> str:
        """Where a browser finds the page."""
        return f"http://{HOME}:{self.server_port}/"

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Whoever closes a page while it is answered is no fault to tell of."""
        if not isinstance(sys.exception(), ConnectionError):
            super().handle_error(request, client_address)


class Handler(BaseHTTPRequestHandler):
    """Answers one request."""

    server: Server
    server_version, sys_version = "capray", ""

    def do_GET(self) -> None:
        """The page."""
        if self._refused():
            return
        if self.path != "/":
            self._say(HTTPStatus.NOT_FOUND, "text/plain", b"there is one page: /")
            return
        with self.server.busy:
            shown = self.server.stage.show()
        text = render_player_page(msgspec.structs.replace(shown, live=True))
        self._say(HTTPStatus.OK, "text/html", text.encode())

    def do_POST(self) -> None:
        """What a page asks for: films, a story's file, or the page to keep."""
        if self._refused():
            return
        size = self.headers.get("Content-Length", "")
        if not size.isdecimal() or int(size) > MOST_BYTES:
            self._say(HTTPStatus.BAD_REQUEST, "text/plain", b"no such question")
            return
        question = self.rfile.read(int(size))
        with self.server.busy:
            status, kind, body, failure = handle_page_request(
                self.server.stage, self.path, question
            )
        if failure:
            print(failure, file=sys.stderr)
            body += b" (the terminal says where)"
        self._say(HTTPStatus(status), kind, body)

    def _refused(self) -> bool:
        """Whether the request was for another host's name, or comes from another site's page."""
        here = {f"{name}:{self.server.server_port}" for name in (HOME, "localhost")}
        origin = self.headers.get("Origin")
        kind = self.headers.get("Content-Type", "")
        fine = (
            self.headers.get("Host") in here
            and (origin is None or origin in {f"http://{name}" for name in here})
            and (self.command == "GET" or kind == "application/json")
        )
        if not fine:
            self._say(
                HTTPStatus.FORBIDDEN,
                "text/plain",
                b"this page is for this machine alone",
            )
        return not fine

    def _say(self, status: HTTPStatus, kind: str, body: bytes) -> None:
        self.send_response(status)
        self.send_header("Content-Type", f"{kind}; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Cache-Control", "no-store")
        self.send_header("X-Content-Type-Options", "nosniff")
        self.send_header("Content-Security-Policy", "frame-ancestors 'none'")
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        """Nothing: the terminal is the person's."""
