"""A check of whether a recommendation of `capray choose` survives network jitter.

If the user gives only constant latencies between regions, no message is ever late, which favours
short timeouts. The comparison is then repeated with exponential jitter whose mean is a tenth of the
longest latency, rounded to whole milliseconds and at least 1 ms. The tenth was chosen for capray.
"""

from collections.abc import Sequence

from capray.addons.choose.prose import RecommendationText
from capray.addons.choose.question import Candidate, TuningQuestion
from capray.addons.choose.ranking import Findings
from capray.common.theme import join_names
from capray.errors import show_us
from capray.scenario.latency.distributions import Constant

PART = 10  # The mean jitter is the longest latency divided by this number.
MILLISECOND_US = 1_000
MOST = 2  # At most this many changed metrics are mentioned.


def jitter_us(settings: Sequence[Candidate]) -> int:
    """Return the mean network jitter to test, in microseconds.

    The result is 0 unless every candidate has regions with constant latencies between them.
    """
    links = [candidate.scenario.link_used for candidate in settings]
    if not all(
        link.regions and isinstance(link.latency, Constant) and not (link.between or link.by_class)
        for link in links
    ):
        return 0
    longest = max(us for link in links for row in link.regions for us in row)
    return max(1, round(longest / PART / MILLISECOND_US)) * MILLISECOND_US


def with_jitter(question: TuningQuestion, mean_us: int) -> TuningQuestion:
    """Return a copy of the tuning question whose links add exponential jitter with this mean."""
    latency = {"shape": "exponential", "mean_us": mean_us}
    raw = {**question.raw, "link": {**question.raw["link"], "latency": latency}}
    return question._replace(
        raw=raw, beside=tuple(with_jitter(other, mean_us) for other in question.beside)
    )


def describe_jitter_effect(calm: Findings, rough: Findings, mean_us: int) -> str:
    """Describe how the results with jitter (`rough`) differ from those without it (`calm`)."""
    line = f'latency = {{ shape = "exponential", mean = "{show_us(mean_us)}" }}'
    opening = f"Your links have constant latencies. With jitter ({line}),"
    calm_text, rough_text = RecommendationText(calm), RecommendationText(rough)
    if calm_text.advised[0] != rough_text.advised[0]:
        return f"{opening} the recommendation changes. {rough_text.advice}"
    first = calm_text.advised[0]
    changed = [
        f'"{" ".join(count.head).strip()}" changes from {count.show(was)} to {count.show(now)}'
        for count in calm.counts
        if count.head[1]
        and (was := calm.means[first][count.column]) is not None
        and (now := rough.means[first].get(count.column)) is not None
        and count.apart(was, now)
    ]
    if not changed:
        return f"{opening} the recommendation and its metrics stay the same."
    return f"{opening} the recommendation stays the same, but {join_names(changed[:MOST])}."
