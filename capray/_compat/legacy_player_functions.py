"""Functions of the player that only programs written for released versions call."""

from __future__ import annotations

from capray.play.animation.recorder import AnimatedOperation, Animation


def is_lost(film: Animation, op: AnimatedOperation) -> bool:
    """Return whether `op` is an acknowledged write that was lost."""
    return op.lost
