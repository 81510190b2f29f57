"""Handle the requests of a live player page, independently of the transport.

The page posts a list of steps and asks for their animations (`/films`), for a story file (`/story`)
or for a standalone copy of the page (`/page`). Both the local HTTP server and the web worker of the
browser build call `handle_page_request`.
"""

from collections.abc import Callable
from typing import NamedTuple

import msgspec

from capray.addons.play.animation.player_session import PlayerSession
from capray.addons.play.player_page import render_player_page
from capray.errors import InputError, TrialsFailed


class PlayerRequest(msgspec.Struct, forbid_unknown_fields=True):
    """The body of a player request: the story's steps, and the time that the page shows or is about
    to reach (`at`), in virtual microseconds.
    """

    steps: list[str]
    at: int = 0


class PageResponse(NamedTuple):
    """The response to a player request, with an HTTP status code and a content type (`kind`).

    If a policy raised an exception, `failure` holds the full traceback for the policy's author.
    """

    status: int
    kind: str
    body: bytes
    failure: str = ""


def handle_page_request(session: PlayerSession, path: str, question: bytes) -> PageResponse:
    """Answer a player request for animations, a story file or a standalone page.

    `question` is the JSON body of the request. Invalid input gives status 400, and an exception in
    a policy gives status 500.
    """
    if path not in ANSWERS:
        return PageResponse(400, "text/plain", b"no such question")
    try:
        return PageResponse(
            200, *ANSWERS[path](session, msgspec.json.decode(question, type=PlayerRequest))
        )
    except (InputError, msgspec.DecodeError) as error:
        return PageResponse(400, "text/plain", str(error).encode())
    except TrialsFailed as error:
        first, *_, last = str(error).strip().split("\n")
        return PageResponse(500, "text/plain", f"{first} {last}".encode(), str(error))


def _animations(session: PlayerSession, wanted: PlayerRequest) -> tuple[str, bytes]:
    shown = session.show(wanted.steps, at=wanted.at)
    return "application/json", msgspec.json.encode(msgspec.structs.replace(shown, live=True))


def _story(session: PlayerSession, wanted: PlayerRequest) -> tuple[str, bytes]:
    return "application/json", msgspec.json.encode(session.save(wanted.steps, wanted.at))


def _page(session: PlayerSession, wanted: PlayerRequest) -> tuple[str, bytes]:
    shown = msgspec.structs.replace(session.show(wanted.steps, at=wanted.at), opens_at=wanted.at)
    return "text/html", render_player_page(shown).encode()


ANSWERS: dict[str, Callable[[PlayerSession, PlayerRequest], tuple[str, bytes]]] = {
    "/films": _animations,
    "/story": _story,
    "/page": _page,
}
