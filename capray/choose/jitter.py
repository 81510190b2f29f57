"""What jitter would change, for who gives nothing but distances.

Decides: which jitter is tried, and what is said of it.
May not know: how settings are run.

Over such links every message is on time, which favours short time-outs. So the question is asked
again with a jitter of a tenth of the longest distance, on average. That share is our choice.
"""

from __future__ import annotations

from collections.abc import Sequence

from capray.choose.prose import RecommendationText
from capray.choose.question import Candidate, TuningQuestion
from capray.choose.ranking import Findings
from capray.errors import show_us
from capray.scenario.latency.distributions import Constant
from capray.theme import join_names

PART = 10  # of the longest distance
MILLISECOND_US = 1_000
MOST = 2  # numbers that are named


def jitter_us(settings: Sequence[Candidate]) -> int:
    """The mean of the jitter that is tried; 0 where a link has one of its own, or no distances."""
    links = [one.scenario.link_used for one in settings]
    if not all(
        link.regions and isinstance(link.latency, Constant) and not (link.between or link.by_class)
        for link in links
    ):
        return 0
    longest = max(us for link in links for row in link.regions for us in row)
    return max(1, round(longest / PART / MILLISECOND_US)) * MILLISECOND_US


def with_jitter(asked: TuningQuestion, mean_us: int) -> TuningQuestion:
    """The same question over links with that jitter."""
    latency = {"shape": "exponential", "mean_us": mean_us}
    raw = {**asked.raw, "link": {**asked.raw["link"], "latency": latency}}
    return asked._replace(raw=raw, beside=tuple(with_jitter(it, mean_us) for it in asked.beside))


def describe_jitter_effect(calm: Findings, rough: Findings, mean_us: int) -> str:
    """The advice with jitter; where it is the same, the numbers that are not."""
    line = f'latency = {{ shape = "exponential", mean = "{show_us(mean_us)}" }}'
    begun = f"Your links have distances alone, so every message is on time. With jitter ({line})"
    ours, theirs = RecommendationText(calm), RecommendationText(rough)
    if ours.advised[0] != theirs.advised[0]:
        return f"{begun} the answer is another: {theirs.said}"
    first = ours.advised[0]
    changed = [
        f"{' '.join(count.head).strip()} {count.show(now)} in place of {count.show(was)}"
        for count in calm.counts
        if count.head[1]
        and (was := calm.means[first][count.column]) is not None
        and (now := rough.means[first].get(count.column)) is not None
        and count.apart(was, now)
    ]
    numbers = f": {join_names(changed[:MOST])}" if changed else ", and so are the numbers"
    return f"{begun} the advice is the same{numbers}."
