"""How long is Raft without a leader after the leader crashes?

The study reproduces figure 16 of Ongaro and Ousterhout, "In Search of an Understandable Consensus
Algorithm", ATC 2014. It runs capray's `etcd` policy in the paper's configuration
(capray/policies/etcd/raft_staged.py):

- There are 5 servers. An election timeout is sampled uniformly from a range each time the timer
  restarts, and the heartbeat interval is half of the smallest timeout. Two of the four survivors
  have shorter logs. The leader crashes at a random time between two heartbeats.
- Pre-vote and check-quorum are off, and a higher term does not restart the election timer, as in
  figure 2 of the paper.
- Each message takes 2 to 3 ms, and a vote also takes the time to persist it. Messages do not wait
  for each other, because each peer has its own thread.

The time to persist a vote is exponential, because disk latency varies (the fdatasync in
real_servers.toml has a median of 2 ms and a p99 of 20 ms). Its mean is chosen so that the
broadcast time is 15 ms. Section 5.6 of the paper defines that time as "the average time it takes a
server to send RPCs in parallel to every server in the cluster and receive their responses". That is
the slowest of four responses, although a candidate waits only for the second of three.

Other models of the disk give other results. With a constant 8 ms (`--persist-ms 8`), no election
with timeouts of 12-24 ms ends before 21.5 ms, although a tenth of the published elections ended
before 19.7 ms, and the mean is 7% too high. A lognormal distribution with the shape of the measured
fdatasync is within 5% of all published means and 8% of all medians. If a candidate waited for its
own disk before requesting votes, the time for 150-155 ms would double.

Each trial is one election, timed from the crash until a survivor hears from the new leader. A trial
ends without a leader after 60 s or after 2,500 times the largest timeout. If none of a range's
first 30 elections finishes, no more are run, and only `unfinished` is reported. This happens with
150-150 ms, where the servers always become candidates together.

With `--splits` or `--scale ci`, the study also measures the fraction of split votes with equal logs and
a constant latency, and compares it with the closed form in section 9.2 of Ongaro's thesis.

To adapt a copy, edit the constants at its top. Only the scenario above is compared with the paper.

    python experiments/validation/raft_elections.py --range 150-300 --trials 2000 --engine local --json
    python experiments/validation/raft_elections.py --range 150-300 --splits 0.05 0.3 --nodes 7
"""

from argparse import ArgumentParser, Namespace
from typing import Any

from msgspec.structs import replace

from capray import Grid, Study, Sweep, Variant, run_sweep_script
from capray.addons.validation.raft.answers import (
    BROADCAST_MS,
    COLUMNS,
    LIMIT_US,
    ROUNDS,
    SPLIT_LATENCY_US,
    add_pilot_stage,
    answers,
    row_of,
)
from capray.addons.validation.raft.report import page
from capray.addons.validation.raft.vote_latency import vote_reply_latency
from capray.errors import invalid_value

# An option of the script replaces each of these constants. `make_staged_variant` has the crash.
RANGES_MS = ["150-155", "150-200", "150-300", "12-24"]  # The ranges of the election timeout.
NODES = 5
LINK_MS = [2.0, 3.0]  # The bounds of the uniform one-way latency.
SPLITS = (0.01, 0.1, 0.2)  # Ratios of the latency to the width of the timeout range.


def options(parser: ArgumentParser) -> None:
    """Add the options for the timeout ranges, the network and the cluster size."""
    add = parser.add_argument
    ms: dict[str, Any] = {"type": parse_milliseconds, "default": None}
    help_text = "The ranges of the election timeout in ms, for example 150-300."
    add("--range", nargs="+", default=RANGES_MS, help=help_text)
    add(
        "--trials",
        type=int,
        default=None,
        help="The number of elections per range. A range stops early if none of its first ones ends.",
    )
    help_text = (
        "The number of servers. Half of the survivors have shorter logs. Published values "
        "exist only for 5."
    )
    add("--nodes", "--servers", dest="servers", type=int, default=NODES, help=help_text)
    help_text = "The leader's heartbeat interval. The default is half of the smallest timeout."
    add("--heartbeat-ms", **ms, help=help_text)
    ends: dict[str, Any] = {"nargs": 2, "metavar": ("LOW", "HIGH"), "default": LINK_MS}
    add("--latency-ms", **{**ms, **ends}, help="The bounds of the uniform one-way latency.")
    help_text = (
        "The mean time until all other servers have responded to a vote request. The "
        f"default is {BROADCAST_MS:g} at the default latency. At another latency, votes "
        "take the same time to persist as at the default latency."
    )
    add("--broadcast-ms", **ms, help=help_text)
    help_text = (
        "A constant time to persist a vote, which may be 0. It replaces the time derived "
        "from --broadcast-ms."
    )
    add("--persist-ms", **ms, help=help_text)
    help_text = (
        "Also measure the fraction of split votes, and compare it with the closed form. "
        "Each value is the latency as a fraction of the width of the timeout range. "
        f"Without values, the option uses {' '.join(map(str, SPLITS))}."
    )
    add("--splits", nargs="*", type=float, default=None, metavar="SHARE", help=help_text)


def requested_timeout_ranges(given: Namespace) -> list[str]:
    """Return the requested ranges of the election timeout, without duplicates."""
    return list(dict.fromkeys(given.range))


def requested_latency_ratios(given: Namespace) -> list[float]:
    """Return the requested ratios of latency to timeout range for `--splits`, without duplicates."""
    wants_usual = given.splits == [] or (given.splits is None and given.scale == "ci")
    return list(dict.fromkeys(SPLITS if wants_usual else given.splits or ()))


def parse_milliseconds(text: str) -> float:
    """Parse a number of milliseconds. Raise ValueError unless it is shorter than an hour."""
    value = float(text)
    if not -3_600_000 < value < 3_600_000:
        raise ValueError(text)
    return value


def sweep_of(given: Namespace) -> Sweep:
    """Build a sweep with one variant per timeout range. Raise InputError for invalid options."""
    trials = given.seeds if given.trials is None else given.trials
    if trials < 2:
        raise invalid_value("trials", trials, "at least 2 elections")
    if not 3 <= given.servers <= 99:
        raise invalid_value("servers", given.servers, "a whole number from 3 to 99")
    variants = [make_election_variant(name, given) for name in requested_timeout_ranges(given)]
    variants += [
        make_split_vote_variant(share, given.servers) for share in requested_latency_ratios(given)
    ]
    load = {"rate": 0, "keys": 1, "deadline_us": 1}
    return add_pilot_stage(
        Sweep(
            name="raft-elections",
            seeds=trials,
            at_us=0,
            after_us=LIMIT_US,
            grids=(Grid(nodes=(given.servers,), durations=("0s",)),),
            variants=tuple(variants),
            base={"workload": load, "quiet_us": 0, "disk": "memory"},
        )
    )


def make_election_variant(name: str, given: Namespace) -> Variant:
    """Build the variant for figure 16 with election timeouts from the range `name`."""
    accepts = "a range in ms, such as 150-300"
    try:
        low, high = (round(parse_milliseconds(part) * 1000) for part in name.split("-"))
    except ValueError:
        raise invalid_value("range", name, accepts) from None
    if not 2000 <= low <= high:
        raise invalid_value("range", name, f"{accepts}, that starts at 2 ms or more")
    near, far = (round(ms * 1000) for ms in given.latency_ms)
    if not 0 < near < far:
        raise invalid_value(
            "latency-ms", given.latency_ms, "two numbers above 0 in increasing order"
        )
    heartbeat = low // 2 if given.heartbeat_ms is None else round(given.heartbeat_ms * 1000)
    if not 0 < heartbeat <= low:
        accepts = f"a value above 0 and up to the smallest timeout, {low / 1000:g}"
        raise invalid_value("heartbeat-ms", given.heartbeat_ms, accepts)
    link = {
        "transport": "datagram",
        "floor_us": near,
        "latency": {"shape": "uniform", "low_us": 0, "high_us": far - near},
        "by_class": {"ack": vote_reply_latency(given, near, far)},
    }
    settings = {"heartbeat_interval_us": heartbeat, "heard_after_us": (far - near) // 2}
    return make_staged_variant(name, "Staged", (low, high), link, given.servers, settings)


def make_split_vote_variant(share: float, servers: int) -> Variant:
    """Build a variant with equal logs and a constant latency of `share` times the range's width.

    The timeout range starts far above 0, so that an election's duration shows whether it needed a
    second round.
    """
    if not 0.001 <= share <= 1:
        raise invalid_value("splits", share, "fractions from 0.001 to 1")
    width = round(SPLIT_LATENCY_US / share)
    link = {"transport": "datagram", "latency": {"shape": "constant", "value_us": SPLIT_LATENCY_US}}
    range_us, heartbeat = (4 * width, 5 * width), {"heartbeat_interval_us": 2 * width}
    variant = make_staged_variant(
        f"split {share}", "StagedAlike", range_us, link, servers, heartbeat
    )
    return replace(variant, about={"split": str(share)})


def make_staged_variant(
    label: str,
    policy: str,
    range_us: tuple[int, int],
    link: dict[str, Any],
    servers: int,
    more: dict[str, Any],
) -> Variant:
    """Build a variant that runs exactly one election.

    The leader crashes when it announces the role `doomed`. The survivors are paused, which ends the
    trial, as soon as there is a new leader or after ROUNDS timeouts.
    """
    low, high = range_us
    settings = {
        "election_timeout_us": low,
        "election_timeout_max_us": high,
        **dict.fromkeys(("pre_vote", "check_quorum", "reset_timer_on_new_term"), False),
        **more,
    }
    survivors = list(range(1, servers))
    faults = [
        {"kind": "crash-host", "at_us": 0, "on_role": "doomed", "nodes": [0]},
        {"kind": "pause", "at_us": 0, "on_role": "leader", "nodes": survivors},
    ]
    if ROUNDS * high < LIMIT_US:
        faults.append({"kind": "pause", "at_us": ROUNDS * high, "nodes": survivors})
    return Variant(
        label=label,
        policy=f"capray.policies.etcd.raft_staged:{policy}",
        settings=settings,
        shape="none",
        base={"link": link, "faults": faults, "trace_us": [0, LIMIT_US]},
    )


QUESTION = "How long is Raft without a leader after the leader crashes?"
STUDY = Study(
    question=QUESTION,
    sweep=sweep_of,
    options=options,
    fixed={
        "policy": "the study reproduces an experiment on Raft, whose timeouts --range selects",
        "durations": "the leader crashes permanently, and there is no partition",
    },
    row_of=row_of,
    answers=answers,
    page=page,
    seeds={"ci": 200, "default": 4000, "full": 40_000},
    columns=COLUMNS,
    engine="tasks",  # On actors, the default scale would take much longer than three minutes.
)

if __name__ == "__main__":
    run_sweep_script(STUDY, __doc__)
