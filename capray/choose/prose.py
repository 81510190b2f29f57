"""The answer as a person would say it: what to do, what comes of it, and what no setting can.

Decides: the sentences.
May not know: how settings were compared, how this is printed or drawn.
"""

from __future__ import annotations

from collections.abc import Sequence

from capray.choose.comparison_metrics import CUT_OFF, LEADERS, LOST, NO_WRITE, Criterion
from capray.choose.constraints import is_cap_tradeoff
from capray.choose.question import Candidate, differing_setting_names
from capray.choose.ranking import Findings
from capray.choose.setting_advice_and_safety import is_safer, phrase_advice
from capray.errors import UNITS_US, duration_us
from capray.theme import join_names, policy_name

CUT_WISH = "Everybody answered, and one truth: no setting."
CUT_WHY = (
    "Who is cut off cannot ask the others. It answers alone and may be wrong, or it does not "
    "answer. That is the CAP theorem."
)
WAIT_WISH = "Never wait, and never vote in vain: no setting."
WAIT_WHY = "Who hears nothing cannot tell a dead leader from a slow one."
MOST_GAINS, MOST_SAME = 2, 3  # that a sentence names


class RecommendationText:
    """What is said of findings. `advised`: the one or two settings that `said` advises."""

    def __init__(self, found: Findings) -> None:
        self.found, self.settings = found, found.trials.settings
        self.stores = len({one.policy for one in self.settings}) > 1
        self.advised = found.best[:1]
        self.said = self._granted() if found.wishes else self._dilemma() or self._best()

    def about(self) -> str:
        """`Cassandra, 9 machines in 3 regions, and one region is cut off for 1 min`."""
        scenarios = [one.scenario for one in self.settings]
        stores = dict.fromkeys(policy_name(one.policy, scenarios[0].nodes) for one in scenarios)
        sizes = _either({one.nodes for one in scenarios})
        regions = {min(len(one.regions), one.nodes) or 1 for one in scenarios}
        where = f" in {_either(regions)} regions" if max(regions) > 1 else ""
        led = scenarios[0].policy_class.has_leader
        broke = [fear.said(led) for fear in self.found.trials.asked.fears]
        broke = broke or ["what its file says goes wrong"]
        return f"{join_names(list(stores))}, {sizes} machines{where}, and {join_names(broke)}"

    # ---- what to do ------------------------------------------------------------------------------
    def _advice(self, one: int, names: Sequence[str] = ()) -> str:
        """`wait 5 s for a silent leader`: of these values, or of those that made a difference."""
        setting = self.settings[one]
        if not names:
            same = [self.settings[other] for other in self._same(one)]
            idle = differing_setting_names([setting, *same])
            names = [name for name in setting.moved if name not in idle] or list(setting.moved)
        said = phrase_advice(setting.moved, names) if names else ""
        store = f"take {_store(setting)}" if self.stores else ""
        return ", and ".join(filter(None, (store, said)))

    def _same(self, one: int) -> list[int]:
        """Those of its store that did as well."""
        policy = self.settings[one].policy
        return [it for it in self.found.same_as(one) if self.settings[it].policy == policy]

    def _does(self, one: int, count: Criterion) -> str:
        return count.gains(count.value(self.found.row(one)) or 0.0)

    def _it(self, one: int) -> str:
        """Return the subject for a sentence: the database without its failover tool, or "it"."""
        name = _store(self.settings[one]).partition(",")[0].removesuffix(" Sentinel")
        return "it" if self.stores or " " in name else name

    def _best(self) -> str:
        """The best one and what it does; the one that does what it cannot."""
        found = self.found
        first = found.best[0]
        if lacks := found.lacks(first, found.best):
            second = next(one for one in found.best if lacks[0] not in found.lacks(one, found.best))
            has = found.lacks(second, [first])[0]
            return self._or(first, self._does(first, has), second, self._does(second, lacks[0]))
        better = [
            count
            for count in sorted(found.counts, key=lambda it: it not in (LOST, NO_WRITE))
            if any(found.apart(first, other, count) > 0 for other in found.others)
        ]
        if not better:
            return (
                f"Nothing that was tried did better than the rest. {_begun(self._advice(first))}."
            )
        does = dict.fromkeys(self._does(first, count) for count in better)
        then = ", and ".join(list(does)[:MOST_GAINS])
        return f"{_begun(self._advice(first))}. Then {self._it(first)} {then}."

    def _or(self, first: int, does: str, second: int, other_does: str) -> str:
        """Two pieces of advice, the second one where it differs."""
        self.advised = [first, second]
        both = [self.settings[one] for one in self.advised]
        apart = differing_setting_names(both) if both[0].policy == both[1].policy else []
        other = self._advice(second, [name for name in apart if name in both[1].moved])
        ours = self._advice(first)
        if (
            apart
            and phrase_advice(both[0].moved, apart) not in ours
            and len(apart) == len(both[0].moved)
        ):
            ours = self._advice(first, apart)
        return (
            f"{_begun(ours)}: then {self._it(first)} {does}. "
            f"Or {other}: then it {other_does}. No setting does both."
        )

    def _dilemma(self) -> str:
        """While the network is cut: who answers everybody, and who tells one truth."""
        found = self.found
        if CUT_OFF not in found.counts:
            return ""
        everybody = next(filter(found.answers_all, found.best), None)
        truth = next(filter(found.tells_truth, found.best), None)
        if everybody is None or truth is None:
            return ""
        if everybody != truth:
            return self._or(everybody, "answers everybody", truth, "tells one truth")
        self.advised = [truth]
        then = f"Then {self._it(truth)} answers everybody, and tells one truth."
        return f"{_begun(self._advice(truth))}. {then}"

    def _granted(self) -> str:
        """What grants all wishes, or which exclude each other."""
        found = self.found
        first, some = found.best[0], found.excluded()
        if not some:
            wished = join_names([wish.text for wish in found.wishes])
            if all(map(found.grants, range(len(self.settings)))):
                return f"All that were tried have {wished}. {_begun(self._advice(first))}."
            names = found.deciding(first)
            values = f" ({format_setting_values(self.settings[first], names)})" if names else ""
            return f"{_begun(self._advice(first, names))}{values}. Then you have {wished}."
        means = found.means[first]
        nearest = join_names([f"{wish.measure} {wish.shown(means)}" for wish in some])
        texts = join_names([wish.text for wish in some])
        near = f"To come nearest, {self._advice(first)}: then you have {nearest}."
        if len(some) == 1:
            return f"None of the {len(self.settings)} settings tried has {texts}. {near}"
        return f"{texts} exclude each other, and no setting has both. {near}"

    # ---- what else -------------------------------------------------------------------------------
    def remark(self) -> str:
        """What did the same, and what nobody would guess."""
        return " ".join(filter(None, (self._did_the_same(), self._between())))

    def _did_the_same(self) -> str:
        """`min_insync_replicas 2 and 1 did the same`: of the first that is advised."""
        first = self.settings[self.advised[0]]
        same = [self.settings[one] for one in self._same(self.advised[0])]
        if not same:
            return ""
        names = differing_setting_names([first, *same])
        values = [" / ".join(one.moved.get(name, "-") for name in names) for one in (first, *same)]
        more = [f"{len(values) - MOST_SAME} more"] if len(values) > MOST_SAME + 1 else []
        some = join_names([*values[:MOST_SAME], *more] if more else values)
        fears = len(self.found.trials.asked.fears)
        why = "these fears do not" if fears > 1 else "this fear does not"
        said = f"{' / '.join(names)} {some} did the same: {why} tell them apart."
        safer = any(is_safer(first, one) for one in same)
        return f"{said} {values[0]} is safer in other troubles." if safer else said

    def _between(self) -> str:
        """A value between the first two that is worse than either."""
        found = self.found
        if len(found.best) < 2:
            return ""
        first, second = found.best[:2]
        one, other = (self.settings[it].moved for it in (first, second))
        apart = differing_setting_names([self.settings[first], self.settings[second]])
        if len(apart) != 1 or None in (sizes := [_size(it.get(apart[0])) for it in (one, other)]):
            return ""
        rest = {name: value for name, value in one.items() if name != apart[0]}
        low, high = sorted(size or 0.0 for size in sizes)
        for middle in reversed(found.others):
            moved = self.settings[middle].moved
            if rest.items() <= moved.items() and low < (_size(moved.get(apart[0])) or low) < high:
                for count in found.counts:
                    if found.apart(first, middle, count) > 0 < found.apart(second, middle, count):
                        row = found.row(middle)
                        gone = count.gives_up(count.value(row) or 0.0, row)
                        return f"What lies between is worse: {moved[apart[0]]} gives up {gone}."
                for end in (first, second):
                    if found.instead_of(middle) == end and apart == ["nodes"]:
                        fewer = self.settings[end].moved["nodes"]
                        return f"{moved['nodes']} machines are no better than {fewer}."
        return ""

    def impossible(self) -> tuple[str, str]:
        """What no setting grants, and why; nothing where one does, or wishes were about other
        things."""
        found = self.found
        asked = is_cap_tradeoff(found.excluded()) if found.wishes else True
        both = (found.answers_all(one) and found.tells_truth(one) for one in found.best)
        if CUT_OFF in found.counts and asked and not any(both):
            return CUT_WISH, CUT_WHY
        waits = [one for one in (NO_WRITE, LEADERS, LOST) if one in found.counts]
        waits = [count for count in waits if found.tells(count, found.best)]
        if found.wishes or len(waits) < 2 or found.trials.several:
            return "", ""
        beaten = (any(it in waits for it in found.lacks(one, found.left)) for one in found.best)
        return (WAIT_WISH, WAIT_WHY) if all(beaten) else ("", "")


def format_setting_values(setting: Candidate, names: Sequence[str]) -> str:
    """`acks all and min_insync_replicas 2`."""
    return join_names([f"{name} {setting.moved[name]}" for name in names])


def _store(setting: Candidate) -> str:
    return policy_name(setting.policy, setting.scenario.nodes)


def _begun(said: str) -> str:
    return said[:1].upper() + said[1:]


def _either(numbers: set[int]) -> str:
    """`3, 4 or 5`."""
    return join_names([str(one) for one in sorted(numbers)]).replace(" and ", " or ")


def _size(value: str | None) -> float | None:
    """A time or a number as it is typed, to be compared with its like; None of anything else."""
    number = (value or "").rstrip("".join(UNITS_US))
    if not value or not number.replace(".", "", 1).isdecimal():
        return None
    return float(number) if number == value else float(duration_us(value))
