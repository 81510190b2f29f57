"""Functions of the player that only programs written for released versions call."""

from __future__ import annotations

from capray.play.films.film import Film, FilmOperation


def is_lost(film: Film, op: FilmOperation) -> bool:
    """Return whether `op` is an acknowledged write that was lost."""
    return op.lost
