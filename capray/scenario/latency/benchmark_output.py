"""Parse the output of ping and of benchmark tools into a table of times or percentiles.

The supported formats are ping (iputils, BSD and Windows), fping, k6's JSON output, the percentiles
of wrk, hey, ab and redis-benchmark, and HdrHistogram's outputPercentileDistribution, which wrk2 and
vegeta also print. Output that has only a summary is recognised, so that the error message can say
how to get the measurements.
"""

import re
from collections.abc import Iterator
from typing import NamedTuple

Cells = list[tuple[int, list[str]]]  # (line number, cells) for each row.
ROUND_TRIP = "round trip (ms)"  # The column name for ping's output.

_NUMBER = r"[0-9]+(?:\.[0-9]+)?"
_HISTOGRAM = re.compile(r"(?m)^ *Value ?(\(\w+\))?\s+Percentile\s+TotalCount.*$")
_OF_HISTOGRAM = re.compile(rf"\s*({_NUMBER})\s+({_NUMBER})\s+[0-9]+\b")
_ECHO = re.compile(r"(?i)icmp_seq|\bttl=")  # Matches a ping reply in any language.
_PING = re.compile(r"(?i)[=<] ?([0-9]+(?:[.,][0-9]+)?) ?(?:ms|\u043c\u0441)\b")
_FPING = re.compile(rf"(?m)^.* : \[[0-9]+\], [0-9]+ bytes, ({_NUMBER}) ms")
_K6 = re.compile(rf'(?m)^(?=.*"metric": ?"http_req_duration")(?=.*"Point").*"value": ?({_NUMBER})')
_PERCENTILE = re.compile(
    rf"(?m)^ *({_NUMBER})%+ +(?:in |<= )?({_NUMBER}) ?"
    r"([num\u00b5]?s|secs|milliseconds)?(?: +\(.*)?$"
)
_AB = "served within a certain time (ms)"
# Patterns of output that cannot be used, each with a description and advice.
_SUMMARIES = (
    (
        r"(?m)^traceroute to |^HOST: .*Loss%",
        "traceroute or mtr output; ping the destination instead",
    ),
    (
        r"_bucket\{.*le=",
        "Prometheus' buckets; write their cumulative fractions as probability,time_ms",
    ),
    (r"(?m)^Bucket +# +%", "vegeta's buckets; `vegeta report -type=hdrplot` has percentiles"),
    (r"Thread Stats +Avg", "wrk's averages; `wrk --latency` prints percentiles"),
    (r"(?m)^Latency \S+ percentile", "cassandra-stress' summary; write it as probability,time_ms"),
    (r"min: \d+, max: \d+, avg: ", "redis-cli's averages; redis-benchmark prints percentiles"),
    (r"(?m)^progress: .* tps, lat ", "pgbench's averages; `pgbench --log` records each latency"),
    (r"http_req_duration\.{3}", "k6's summary; `k6 run --out json=FILE` records each latency"),
    (r'\A\s*\[?\s*\{\s*"', "JSON; save the times one per line, or as a column of a CSV file"),
)


class SampleTable(NamedTuple):
    """A table of measurements, with its column names, if any, and its numbered rows."""

    names: list[str]
    cells: Cells


def parse_tool_output(text: str) -> SampleTable | None:
    """Parse a known tool's output into a table, or return None if the text is not recognised."""
    if head := _HISTOGRAM.search(text):
        return _histogram(text, head)
    if _ECHO.search(text):
        numbered = enumerate(text.split("\n"), 1)
        echoes = [(number, _PING.search(line)) for number, line in numbered if _ECHO.search(line)]
        if times := [(number, [echo[1].replace(",", ".")]) for number, echo in echoes if echo]:
            return SampleTable([ROUND_TRIP], times)
    for sign, pattern, name in ((" : [", _FPING, ROUND_TRIP), ('"Point"', _K6, "duration (ms)")):
        if sign in text and (times := list(_numbered_matches(pattern, text))):
            return SampleTable([name], times)
    shares = list(_numbered_matches(_PERCENTILE, text)) if "%" in text else []
    if len(shares) < 2:
        return None
    # redis-benchmark prints two tables, and only the first is used.
    count = next((i for i in range(1, len(shares)) if _falls(shares[i - 1], shares[i])), None)
    rows = [(number, [f"{share}%", f"{time}{unit}"]) for number, (share, time, unit) in shares]
    return SampleTable(["percentile", "time (ms)" if _AB in text else "time"], rows[:count])


def identify_summary_output(text: str) -> str:
    """Describe a tool's output that has no usable measurements, or return "" if it is unknown."""
    return next((what for sign, what in _SUMMARIES if re.search(sign, text[:20_000])), "")


def _falls(previous: tuple[int, list[str]], current: tuple[int, list[str]]) -> bool:
    return float(current[1][0]) < float(previous[1][0])


def _numbered_matches(pattern: re.Pattern[str], text: str) -> Iterator[tuple[int, list[str]]]:
    """Yield the line number and the groups of each match of `pattern`."""
    counted, line = 0, 1
    for match in pattern.finditer(text):
        line += text.count("\n", counted, match.start())
        counted = match.start()
        yield line, [group.replace("milliseconds", "ms") for group in match.groups("")]


def _histogram(text: str, head: re.Match[str]) -> SampleTable:
    lines: Cells = []
    first = text.count("\n", 0, head.end()) + 2
    for number, line in enumerate(text[head.end() + 1 :].split("\n"), first):
        if row := _OF_HISTOGRAM.match(line):
            lines.append((number, list(row.groups())))
        elif lines:
            break
    unit = "(ms)" if "Latency Distribution (HdrHistogram" in text else head[1] or ""
    return SampleTable([f"value {unit}".strip(), "percentile"], lines)
