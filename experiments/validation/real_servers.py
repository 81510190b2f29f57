"""Do the simulated policies behave like real etcd, ZooKeeper, Redis, PostgreSQL and Cassandra
servers?

The study repeats measurements of real servers in the simulation. Those runs had 5 servers with one
client each. A client sent 20 operations per second (Poisson, half reads, 5 keys) with a timeout of
1 s. After 10 healthy seconds, 2 nodes were partitioned from the other 3. The partition lasts for
--durations plus the 5.5 ms that it took to lift a real partition. Clients continue for 20 s
after it heals, and final reads follow after 1 s of quiet. All servers shared one kernel, so their
timers tick together. A round trip took about 0.2 ms, and fdatasync had a median of 2 ms and a p99
of 20 ms. As in Linux, TCP first retransmits after 200 ms plus a round trip.

With `leader_cut` the leader is in the minority, and with `follower_cut` it is in the majority.
`minority2` partitions nodes 0 and 1. You can also use any topology of `capray run`. Besides the
measured systems, --system accepts `zookeeper_1s` (one session for reads and writes),
`zookeeper_sync`, `cassandra_rf<n>_<level>` and `cassandra_rf<n>_w<level>_r<level>`.

The JSON output has these fields:

- `published` is the median of 1 to 3 real runs with a partition of 10 s. It is null for any
  other scenario.
- `simulated` is the median over seeds. `low` and `high` bound its 95% confidence interval from
  order statistics, or the range if there are fewer than 6 seeds.
- `least` and `most` are the range of the simulated trials.
- `within` says whether the real median agrees with the simulated trials under the rule in
  docs/validation.md. If it does not, `why` gives the cause if it is known. Latencies without a
  fault (p50_*, in ms) are not judged, because the CPU time of five servers is not simulated.
- `apart` is true if the simulated interval and the real range do not overlap, so that the small
  number of runs does not explain the difference.
- `again` is the median of additional real runs of the same version, with their number and range.
  For Cassandra's read availability, it instead pools the recorded runs of three write levels.
  `again_within` applies the same rule to that median.

The metrics are those of the real runs, and capray/addons/validation/real_servers.toml describes them.
Cassandra keeps no list of applied writes, so for Cassandra `info_applied` counts the writes that
were the newest on some replica.

To adapt a copy, edit the constants at its top.

    python experiments/validation/real_servers.py --system etcd --variant leader_cut --durations 20s --json
"""

from argparse import ArgumentParser, Namespace
from collections.abc import Sequence
from typing import Any

from capray import Grid, Study, Sweep, Variant, duration_us, run_sweep_script
from capray.addons.validation.policy_presets import AS_MEASURED, ZOOKEEPER_3_8
from capray.addons.validation.real_server_runs.comparison import answers, pad_partition_duration
from capray.addons.validation.real_server_runs.metrics import BESIDE, TITLES, row_of
from capray.addons.validation.real_server_runs.report import AFTER_S, page
from capray.addons.validation.real_server_runs.systems import (
    MEASURED_CUT,
    Systems,
    systems_and_variants,
)
from capray.errors import invalid_value
from capray.replica import SECOND

NODES = 5
# The mean round trip takes 0.2 ms.
LINK = {
    "floor_us": 60,
    "latency": {"shape": "exponential", "mean_us": 40},
    "rto_us": 200_200,
    "one_kernel": True,
}
BASE: dict[str, Any] = {
    "link": LINK,
    "disk": "fsync-2ms",
    "quiet_us": SECOND,
    "workload": {"rate": 20, "keys": 5},
}
SHAPE_OF = {"leader_cut": "leader-minority", "follower_cut": "majority", "minority2": "0,1|2,3,4"}

# The real ZooKeeper leaders were not partitioned at a random point of their tick, because the
# clients always started at the same time after the leader. Partitioned leaders kept serving for
# 10.0 to 10.5 s, until a tick, and the recorded leader served for 10.29 s.
# One leader of three won the next election with uncommitted proposals, so it stepped down within
# the other servers' finalize wait of 0.2 s. The partition therefore came 1.5 to 2 s after a tick. A
# simulated leader starts serving 0.3 s after time 0. Each trial samples its phase from that range.
PHASE = {"tick_phase": "1.8s", "tick_phase_width": "0.5s"}

# The policy and settings of each system, from real_servers.toml. Any further settings
# recreate state that the measured cluster had and that a new simulated cluster lacks.
SYSTEMS: dict[str, tuple[str, dict[str, Any]]] = {
    "etcd": ("etcd", {"version": "3.4"}),
    "etcd_ser": ("etcd", {"version": "3.4", "read_consistency": "serializable"}),
    "zookeeper": ("zookeeper", PHASE | ZOOKEEPER_3_8),
    "zookeeper_1s": ("zookeeper", {**PHASE, **ZOOKEEPER_3_8, "sessions": "shared"}),
    "zookeeper_sync": ("zookeeper", {**PHASE, **ZOOKEEPER_3_8, "read_mode": "sync"}),
    "redis": ("redis", {"down_after": "5s", "quorum": 3}),
    "postgres": ("postgres", {"standbys": [], "rejoin": "rewind"}),
}
# There is one key in each token range. Cassandra keeps the latency percentile for speculative retry
# per table and coordinator. The real runs followed each other on the same table, so each run
# inherited the timed-out reads of the previous run (see `warm_up_read_timeouts`). About a minute
# passed between the previous heal and the next start, for 20 s of load, the final reads and the
# start of five clients. Ages from 20 s to 2 min give the same rows, and 3 min gives slightly higher
# values.
CASSANDRA_SETTINGS = {
    **AS_MEASURED["cassandra"],
    "partitioner": "key_number",
    "timestamps": "client",
    "past_reads": 350,
    "past_age": "1min",
}
# The recorded Cassandra servers had just started and shared two cores. In healthy reads at ONE, a
# coordinator without a replica responded 1.0 ms later than a coordinator with a replica at
# percentiles 5 to 25, and 1.2 ms later on average. Configurations that were not recorded use the
# policy's default.
JUST_STARTED = {"stage_latency": "2ms"}


KNOWN = Systems(
    systems=SYSTEMS,
    cassandra_settings=CASSANDRA_SETTINGS,
    just_started=JUST_STARTED,
    shapes=SHAPE_OF,
    nodes=NODES,
    base=BASE,
)


def options(parser: ArgumentParser) -> None:
    """Add the options that select the systems, the partitions and the settings."""
    add = parser.add_argument
    help_text = (
        f"The systems to simulate: {', '.join(SYSTEMS)}, cassandra_rf3_one and so on. The "
        "default is all measured systems."
    )
    add("--system", nargs="+", default=None, help=help_text)
    help_text = (
        "The partitions: leader_cut, follower_cut, minority2, or a topology such as isolate "
        "or 0,1|2,3,4. The default is the measured partitions."
    )
    add("--variant", nargs="+", default=None, help=help_text)
    help_text = (
        "Override settings of the policy. The results are then not compared with real servers."
    )
    add("--set", nargs="+", default=[], metavar="KEY=VALUE", help=help_text)
    help_text = (
        "The CPU time that a server needs per message. If it is not 0, the results are not "
        "compared with real servers."
    )
    add("--service", default="0us", help=help_text)


def sweep_of(
    given: Namespace, *, policy: Sequence[str] = (), durations: Sequence[str] = (MEASURED_CUT,)
) -> Sweep:
    """Build a sweep of every system, variant and duration. Raise InputError for invalid options."""
    extra = dict(text.partition("=")[::2] for text in given.set)
    if bare := [text for text in given.set if "=" not in text]:
        raise invalid_value("set", bare[0], "KEY=VALUE")
    selected = dict.fromkeys(pair for word in policy for pair in KNOWN.select_pairs(given, word))
    chosen = list(selected) or systems_and_variants(given)
    if not chosen:
        accepts = "a measured variant, or any variant together with --system"
        raise invalid_value("variant", " ".join(given.variant), accepts)
    variants = []
    for system, variant in chosen:
        model, settings = KNOWN.recorded_configuration(system, variant)
        variants.append(
            Variant(
                label=f"{system} {variant}",
                about={"system": system, "variant": variant}
                | ({"given": [*extra]} if extra else {}),
                policy=model,
                settings={**settings, **KNOWN.warm_up_read_timeouts(system, variant), **extra},
                shape=KNOWN.shape_of(variant),
            )
        )
    name = ["real-servers", *dict.fromkeys(system for system, _ in chosen if given.system)]
    grid = Grid(
        nodes=(NODES,),
        durations=tuple(dict.fromkeys(pad_partition_duration(cut) for cut in durations)),
    )
    service = duration_us(given.service, "service")
    base = {**BASE, "service_us": service} if service else BASE
    return Sweep(
        name="-".join(name),
        variants=tuple(variants),
        grids=(grid,),
        base=base,
        at_us=10 * SECOND,
        after_us=AFTER_S * SECOND,
    )


STUDY = Study(
    question="Do the simulated policies behave like real servers?",
    sweep=sweep_of,
    options=options,
    row_of=row_of,
    titles=TITLES,
    beside=BESIDE,
    answers=answers,
    page=page,
    fixed={"nodes": "the real runs had five servers (use `capray sweep` for other sizes)"},
    # Cassandra's read availability varies by 6 to 10 percentage points between trials.
    seeds={"ci": 3, "default": 16, "full": 40},
    engine="tasks",  # On actors, the default scale would take much longer than three minutes.
)

if __name__ == "__main__":
    run_sweep_script(STUDY, __doc__)
