"""What clients met in a trial, as rows of numbers: while something was broken, on each side, after
it.

Decides: which rows there are, and what is counted in them. The sentence takes its numbers from
them.
May not know: how rows are printed or drawn.

Two shares, always of the same: *answered* of all requests, *out of date* of the reads that were
answered. They are those of the measures (`availability`, `stale_share_ordered`).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from capray.measures.service.availability import quantile, share


class RequestOutcome(NamedTuple):
    """A request that was due: when (seconds), at which machine, `read` or `write`, and what became
    of it: `answered`, `stale`, `lost` or `missing`.

    `wait_us`: how long an answer took; None where it waits for something new, as a poll does.
    `unread`: it was an update that somebody wrote over without having read it. `group`: its
    client's, where clients know several machines."""

    at: float
    node: int
    kind: str
    mark: str
    wait_us: int | None = 0
    unread: bool = False
    group: str = ""


class OutcomeRow(NamedTuple):
    """What became of some requests, under a name."""

    label: str
    asked: int
    answered: int
    reads: int  # that were answered
    stale: int
    lost: int
    unread: int  # updates that were written over unread
    by_kind: dict[str, tuple[int, int, int]]  # kind -> asked, answered, of these wrong
    waits_us: tuple[int | None, int | None]  # typical, slowest 1%

    @property
    def share(self) -> float | None:
        """Of all requests those that were answered."""
        return share(self.answered, self.asked)

    @property
    def old(self) -> float | None:
        """Of the reads that were answered those that were out of date."""
        return share(self.stale, self.reads)

    @property
    def wrong(self) -> bool:
        """Whether any answer was."""
        return bool(self.stale or self.lost or self.unread)


def tally_requests(label: str, requests: Sequence[RequestOutcome]) -> OutcomeRow:
    """Count some requests."""
    answered = [one for one in requests if one.mark != "missing"]
    waits = sorted([one.wait_us for one in answered if one.wait_us is not None])
    marks = [one.mark for one in requests]
    by_kind = {}
    for kind in ("write", "read"):
        own = [one for one in requests if one.kind == kind]
        wrong = sum(one.mark in ("stale", "lost") or one.unread for one in own)
        by_kind[kind] = (len(own), sum(one.mark != "missing" for one in own), wrong)
    return OutcomeRow(
        label,
        asked=len(requests),
        answered=len(answered),
        reads=by_kind["read"][1],
        stale=marks.count("stale"),
        lost=marks.count("lost"),
        unread=sum(one.unread for one in requests),
        by_kind=by_kind,
        waits_us=(quantile(waits, 500), quantile(waits, 990)),
    )


class TrialRows(NamedTuple):
    """A trial's rows. `main`: the one that the sentence is about; `sides`: its parts."""

    before: OutcomeRow
    main: OutcomeRow
    sides: list[OutcomeRow]
    after: OutcomeRow

    def shown(self) -> list[OutcomeRow]:
        """Those that a table has: *before* only where it was not well, or waits grew."""
        rows = [self.main, *self.sides, self.after]
        return [row for row in [self.before, *rows] if row.asked]
