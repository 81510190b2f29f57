"""A story in moments: what happened, what each database told whom, and when its machines are looked
at. The story's page, the cards of the gallery and the picture to share are drawn from these.

Decides: which moments a story has, and the words for what people were told.
May not know: how a moment is drawn.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Any, NamedTuple

from capray.measures.story_expectations import READS
from capray.play.films.anomalies import CALM_US, snapshot_time_us
from capray.play.films.bank_accounts import ROWS, accounts_snapshot_time_us
from capray.play.films.film import Film, FilmOperation
from capray.play.films.side_by_side_state import PlayerData, Scene
from capray.play.films.snapshot import LEADS, Instant, has_locks
from capray.play.films.verdict import NO, OPEN
from capray.play.films.write_outcomes import FEW
from capray.record.record import FaultWindow
from capray.scenario.membership_changes import CHANGES
from capray.theme import join_names, percent

MENDED_US = 20_000_000  # after a cut has healed, machines compare their copies for as long
SLOW_US = 1_500_000  # a lock that comes later than this has a moment of its own
APART_US = 300_000  # what happens nearer to a step belongs to it
MOST_BETWEEN = 3  # moments that nobody asked for
LETTERS = 90  # of an author's remark that stands as it is
BREAKS = ("crash", "crash-host", "pause", "unplug", "slow", "skew", "wipe")
OK, WRONG, NONE = "ok", "stale", "none"  # kinds of a cell


class MomentOutcome(NamedTuple):
    """What one database's people were told, with a smaller line below it. `kind`: OK, WRONG (out of
    date, lost, two at once), NONE (refused, no answer), or empty; `at`: when its machines are
    shown. If there are too many requests to show values, `answered` has the number of requests
    that each machine answered until the next step."""

    told: str = ""
    small: str = ""
    kind: str = ""
    at: int = 0
    answered: tuple[int, ...] = ()


class Moment(NamedTuple):
    """One thing that happened: `broke` is the part of the sentence that says what broke."""

    at: int
    broke: str
    says: str
    key: str
    cells: list[MomentOutcome]
    between: bool = False  # none of the author's steps


def moments_of(shown: PlayerData) -> list[Moment]:
    """The author's steps, and between them who takes over or gets a lock late."""
    films = films_of(shown)
    scenes = [scene for scene in shown.scenes if scene.do != "expect"]
    key = shown.keys[0]
    if not scenes:  # nothing happens but what people ask
        last = max((op.at for op in films[0].asked), default=0)
        cells = [_load(film, 0, last + 1, last) for film in films]
        calm = Moment(0, "", "People write and read. Nothing is broken.", key, cells)
        return [_with_answer_counts(calm, films, shown.until)]
    moments = []
    for scene, after in zip(scenes, [*(scene.at for scene in scenes[1:]), shown.until]):
        key = scene.key or key
        cells = [_cell(film, scene, key, after) for film in films]
        moments.append(Moment(scene.at, *_words(scene), key, cells))
    steps = [*(moment.at for moment in moments), shown.until]
    return [
        _with_answer_counts(moment, films, next((at for at in steps if at > moment.at), moment.at))
        for moment in sorted([*moments, *_between(films, moments)], key=lambda moment: moment.at)
    ]


def _with_answer_counts(moment: Moment, films: Sequence[Film], until: int) -> Moment:
    """Add to each busy film's cell how many requests each machine answered from `moment` on.

    The count ends at `until`, or earlier if a fault ends, because the picture shows that fault.
    """
    cells = []
    for film, cell in zip(films, moment.cells):
        if is_busy(film):
            heals = [one.until for one in film.faults if one.until and one.until > cell.at]
            end = min([until, *heals])
            served = Counter(
                op.node
                for op in film.asked
                if op.type == "ok" and op.ended is not None and moment.at <= op.ended < end
            )
            cell = cell._replace(answered=tuple(served[node] for node in range(len(film.names))))
        cells.append(cell)
    return moment._replace(cells=cells)


def films_of(shown: PlayerData) -> list[Film]:
    """The film of each database."""
    return [store["film"] for store in shown.stores]


def is_busy(film: Film) -> bool:
    """Whether so many ask that shares are told, and not answers."""
    return len(film.asked) > FEW


def verdict_cell(film: Film) -> MomentOutcome:
    """The last row: whether one truth was told, and how far that reaches."""
    return MomentOutcome(
        film.verdict.answer, film.verdict.reach, WRONG * (film.verdict.truth == NO)
    )


def _words(scene: Scene) -> tuple[str, str]:
    """What broke, and the rest of the sentence: the author's remark, or the step's own."""
    if scene.remark and len(scene.remark) < LETTERS:
        return "", scene.remark
    if scene.do == "cut":
        broke, _, who = scene.says.partition(":")
        return f"{broke.rstrip('.')}.", who.strip()
    return (scene.says, "") if scene.do in BREAKS else ("", scene.says)


# ---- what people were told -----------------------------------------------------------------------
def _cell(film: Film, scene: Scene, key: str, after: int) -> MomentOutcome:
    """What came of a step in one database; `after`: when the next one begins."""
    mends = scene.do == "heal" or (scene.do == "restart" and after == film.until)
    at = min(after - 1, scene.at + (MENDED_US if mends else CALM_US))
    asked = (op for op in film.asked if (op.at, op.f) == (scene.at, scene.f))
    op = next(asked, None) if scene.f else None
    if op is not None:
        cell = _told(film, op, at, after)
    elif notes := [one.note for one in film.faults if _is_refused(one, scene)]:
        cell = MomentOutcome("refused", notes[0], NONE, at)
    elif is_busy(film):
        ends = [one.until for one in film.faults if one.at == scene.at and one.until]
        cell = _load(film, scene.at, min([after, *ends]), at)
    else:
        cell = _mended(film, key, at) if mends else MomentOutcome(at=at)
    leaders = Instant(film, at).leaders
    if len(leaders) > 1 and cell.kind != NONE:
        return cell._replace(small=f"{join_names(leaders)} both lead")
    return cell


def _is_refused(fault: FaultWindow, scene: Scene) -> bool:
    """Whether it is a change of the members that this step asked for in vain."""
    return fault.kind in CHANGES and fault.at == fault.until == scene.at and bool(fault.note)


def _told(film: Film, op: FilmOperation, at: int, after: int) -> MomentOutcome:
    """What somebody was told who asked for one thing."""
    if op.all_tries:
        told, kind, more = op.all_tries
        return MomentOutcome(
            told,
            more,
            kind if kind in (OK, WRONG) else NONE,
            accounts_snapshot_time_us(film, op, after),
        )
    if op.f == "acquire":
        return _lock(film, op, at)
    at = snapshot_time_us(op.f, op.value, op.at, op.ended if op.type == "ok" else None, after)
    if op.no:
        return MomentOutcome("no", op.then, OK, at)
    if op.type != "ok":
        is_silent = op.type != "fail" or (op.error or "").startswith("timeout")
        said = "no answer" if is_silent else "refused"
        return MomentOutcome(said, op.then.rpartition("; ")[2].partition(":")[0], NONE, at)
    if op.f not in READS:
        if op.lost:
            return MomentOutcome("ok, but lost", "nobody can read it in the end", WRONG, at)
        rivals = film.verdict.rivals if film.verdict.truth == OPEN else []
        if any(film.asked[second] is op for _, second in rivals):
            return MomentOutcome("ok, too", "both were told yes", WRONG, at)
        return MomentOutcome("ok", "", OK, at)
    result = _value(op.result)
    if not op.stale:
        return MomentOutcome(result, "", OK, at)
    newer = _newer(film, op, result)
    told = "finds nothing" if result == "nothing" else f"{result}, out of date"
    return MomentOutcome(told, f"{newer} was answered ok" if newer else "", WRONG, at)


def _lock(film: Film, op: FilmOperation, at: int) -> MomentOutcome:
    if op.type != "ok" or op.ended is None or op.ended > op.at + SLOW_US:
        return MomentOutcome("waits", "", "", at)
    at, owners = max(at, op.ended + 1), Instant(film, op.ended).owners
    if len(owners) > 1:
        return MomentOutcome("ok, too", f"{join_names(owners)} both have it", WRONG, at)
    return MomentOutcome("ok", "", OK, at)


def _value(result: Any) -> str:
    if isinstance(result, list):
        return join_names([str(one) for one in result]) if result else "nothing"
    return "nothing" if result is None else str(result)


def _newer(film: Film, read: FilmOperation, result: str) -> str:
    """The value that a read which was out of date should have had: the last that was answered
    ok."""
    writes = (
        str(op.value)
        for op in reversed(film.asked)
        if op.f == "write" and op.type == "ok" and op.key == read.key and op.at < read.at
    )
    return next((value for value in writes if value != result), "")


def _load(film: Film, since: int, until: int, at: int) -> MomentOutcome:
    """What all who ask were told meanwhile."""
    asked = [op for op in film.asked if since <= op.at < until]
    if not asked:
        return MomentOutcome(at=at)
    answered = sum(op.type == "ok" for op in asked) / len(asked)
    old = sum(op.stale for op in asked)
    got = "everybody answered" if answered == 1 else f"{percent(answered)} answered"
    if lost := sum(op.lost for op in asked):
        return MomentOutcome(f"{lost:,} write{'s' * (lost > 1)} lost", got, WRONG, at)
    if old:
        return MomentOutcome(f"{old} read{'s' * (old > 1)} out of date", got, WRONG, at)
    return MomentOutcome(got, "", OK if answered > 0.99 else NONE, at)


def _mended(film: Film, key: str, at: int) -> MomentOutcome:
    """What the copies say once the network works again."""
    key = ROWS if film.bank else key
    held = {" + ".join(values) or "nothing" for values in Instant(film, at).held(key).values()}
    if not held:
        return MomentOutcome(at=at)
    if len(held) > 1:
        return MomentOutcome("the copies differ", "", WRONG, at)
    all_say = f"all copies say {held.pop()}"
    gone = [str(op.value) for op in film.asked if op.key == key and op.at <= at and op.lost]
    if gone:
        return MomentOutcome(
            f"{join_names(gone)} {'are' if len(gone) > 1 else 'is'} gone", all_say, WRONG, at
        )
    return MomentOutcome(all_say, "", OK, at)


# ---- what nobody did, and what decides the story -------------------------------------------------
class SpontaneousEvent(NamedTuple):
    """Something that happened by itself, in the first database that has it."""

    at: int
    says: str


def _between(films: Sequence[Film], moments: Sequence[Moment]) -> Iterator[Moment]:
    """Moments between the steps: of the first database, with what the others had then."""
    steps = [moment.at for moment in moments]
    for turn in sorted(_turns(films[0], steps))[:MOST_BETWEEN]:
        key = next(
            (moment.key for moment in reversed(moments) if moment.at <= turn.at), moments[0].key
        )
        cells = [_state(film, turn.at + CALM_US) for film in films]
        yield Moment(turn.at, "", turn.says, key, cells, between=True)


def _turns(film: Film, steps: Sequence[int]) -> Iterator[SpontaneousEvent]:
    def far(at: int) -> int:
        return min(abs(at - step) for step in steps)

    for person in film.people:
        name = person.name.capitalize()
        for since, _, lock in person.holds:
            if far(since) > SLOW_US:
                yield SpontaneousEvent(since, f"{name} gets the lock {lock}.")
        for _, until, _ in person.ails:
            if until and Instant(film, until - 1).is_still(person.name):
                yield SpontaneousEvent(until, f"{name} wakes up.")
    taken = sorted(
        (look.at, name)
        for name, looks in zip(film.names, film.looks)
        for before, look in pairwise(looks)
        if look.role in LEADS and before.role != look.role
    )
    broke = min((fault.at for fault in film.faults), default=film.until)
    leader = "".join(Instant(film, broke - 1).leaders)
    for at, name in taken:
        if at > broke and name != leader and far(at) > APART_US and _is_in_sight(film, at):
            yield SpontaneousEvent(at, f"{name} takes over.")
        leader = name if at > broke else leader


def _is_in_sight(film: Film, at: int) -> bool:
    """Whether the machines are drawn, and somebody still asks after an instant."""
    drawn = not has_locks(film) or any(fault.groups for fault in film.faults)
    return drawn and any(op.at > at for op in film.asked)


def _state(film: Film, at: int) -> MomentOutcome:
    """Who has the lock, or who leads."""
    now, locks = Instant(film, at), has_locks(film)
    own = now.owners if locks else now.leaders
    if not own:
        return MomentOutcome("nobody has it" if locks else "", at=at)
    both, alone = ("both have it", "has it") if locks else ("both lead", "leads")
    wrong = len(own) > 1 and film.verdict.truth == NO
    return MomentOutcome(
        f"{join_names(own)} {both if len(own) > 1 else alone}", "", WRONG if wrong else "", at
    )
