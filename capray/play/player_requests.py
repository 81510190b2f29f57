"""What a page may ask of its stage, whoever carries the question: a server on this machine, or a
worker in the reader's own browser.

Decides: the questions, and what is said where one cannot be answered.
May not know: HTTP's headers, browsers, processes.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

import msgspec

from capray.errors import InputError, TrialsFailed
from capray.play.films.side_by_side_state import Stage
from capray.play.player_page import render_player_page


class FilmRequest(msgspec.Struct, forbid_unknown_fields=True):
    """What a page asks for: the films of these steps, at least to `until`."""

    steps: list[str]
    until: int = 0


class PageResponse(NamedTuple):
    """`status` as HTTP has it; `kind`: the type of its content; `failure`: the whole of what a
    policy raised, for who wrote it."""

    status: int
    kind: str
    body: bytes
    failure: str = ""


def handle_page_request(stage: Stage, path: str, question: bytes) -> PageResponse:
    """What a page is told that asks for films, a story's file, or the page to keep."""
    if path not in ANSWERS:
        return PageResponse(400, "text/plain", b"no such question")
    try:
        return PageResponse(
            200, *ANSWERS[path](stage, msgspec.json.decode(question, type=FilmRequest))
        )
    except (InputError, msgspec.DecodeError) as error:
        return PageResponse(400, "text/plain", str(error).encode())
    except TrialsFailed as error:
        first, *_, last = str(error).strip().split("\n")
        return PageResponse(500, "text/plain", f"{first} {last}".encode(), str(error))


def _films(stage: Stage, wanted: FilmRequest) -> tuple[str, bytes]:
    shown = stage.show(wanted.steps, wanted.until)
    return "application/json", msgspec.json.encode(msgspec.structs.replace(shown, live=True))


def _story(stage: Stage, wanted: FilmRequest) -> tuple[str, bytes]:
    return "application/json", msgspec.json.encode(stage.save(wanted.steps))


def _page(stage: Stage, wanted: FilmRequest) -> tuple[str, bytes]:
    return "text/html", render_player_page(stage.show(wanted.steps, wanted.until)).encode()


ANSWERS: dict[str, Callable[[Stage, FilmRequest], tuple[str, bytes]]] = {
    "/films": _films,
    "/story": _story,
    "/page": _page,
}
