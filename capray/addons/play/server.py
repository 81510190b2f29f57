"""The local HTTP server of `capray play`.

The server listens on the loopback interface only. It also rejects requests whose Host or Origin
header names another site, so that other pages in the user's browser cannot reach it through DNS
rebinding or cross-site requests.
"""

import sys
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Lock
from typing import Any

import msgspec

from capray.addons.play.animation.player_session import PlayerSession
from capray.addons.play.player_page import render_player_page
from capray.addons.play.player_requests import handle_page_request
from capray.errors import invalid_value

HOME = "127.0.0.1"
MOST_BYTES = 1_000_000  # The largest request body that is accepted.


class Server(ThreadingHTTPServer):
    """An HTTP server for the player page of one `PlayerSession`. Port 0 selects a free port."""

    daemon_threads = True
    allow_reuse_address = sys.platform != "win32"  # Windows would let two servers share the port.

    def __init__(self, session: PlayerSession, port: int = 0) -> None:
        self.session = session
        self.busy = Lock()  # Animations are recorded one at a time, because that is CPU-bound.
        try:
            super().__init__((HOME, port), Handler)
        except (OSError, OverflowError) as error:
            why = getattr(error, "strerror", None) or "ports end at 65535"
            raise invalid_value("port", port, f"one that is free ({why})") from None

    @property
    def url(self) -> str:
        """The URL of the player page."""
        return f"http://{HOME}:{self.server_port}/"

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Report an error in a request, unless the browser merely closed the connection."""
        if not isinstance(sys.exception(), ConnectionError):
            super().handle_error(request, client_address)


class Handler(BaseHTTPRequestHandler):
    """The handler of one HTTP request to the player's server."""

    server: Server
    server_version, sys_version = "capray", ""

    def do_GET(self) -> None:
        """Serve the player page at `/`."""
        if self._refused():
            return
        if self.path != "/":
            self._say(HTTPStatus.NOT_FOUND, "text/plain", b"there is one page: /")
            return
        with self.server.busy:
            shown = self.server.session.show()
        text = render_player_page(msgspec.structs.replace(shown, live=True))
        self._say(HTTPStatus.OK, "text/html", text.encode())

    def do_POST(self) -> None:
        """Answer the page's request for animations, a story file or a standalone page."""
        if self._refused():
            return
        size = self.headers.get("Content-Length", "")
        if not size.isdecimal() or int(size) > MOST_BYTES:
            self._say(HTTPStatus.BAD_REQUEST, "text/plain", b"no such question")
            return
        question = self.rfile.read(int(size))
        with self.server.busy:
            status, kind, body, failure = handle_page_request(
                self.server.session, self.path, question
            )
        if failure:
            print(failure, file=sys.stderr)
            body += b" (the terminal says where)"
        self._say(HTTPStatus(status), kind, body)

    def _refused(self) -> bool:
        """Send status 403 and return True if the request has a foreign Host or Origin header, or is
        a POST whose content type is not JSON.
        """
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
        """Suppress the access log, so that it does not clutter the user's terminal."""
