"""The help of `capray` itself and of `capray run`, with their examples.

A test runs every line that begins with `capray run`.
"""

from typing import Any

from typer.core import TyperGroup

from capray.commands.support.help_layout import Command, describe_options, format_section, wrap

# Each command with its line in `capray --help`, in the order of that list.
SUMMARIES = {
    "run": "Simulate a database under a partition or another fault.",
    "sweep": "Run trials over durations and cluster sizes, and plot the results.",
    "compare": "Compare results with a baseline.",
    "reproduce": "Rerun stored results, and check that they are identical.",
    "experiment": "Run a built-in experiment, or list them all.",
    "policies": "List the policies, or show the settings of one policy.",
    "report": "Regenerate the report of stored results, and export its figures.",
    "export": "Export the history or the messages of one stored trial.",
    "why": "Find the fault or event that caused a trial's failure.",
    "search": "Search random faults for a violation of a policy's guarantees.",
    "choose": "Recommend a configuration of a database for given faults.",
    "check": "Check recorded histories for linearizability or another level.",
    "import": "Turn histories that were recorded outside capray into results.",
    "servers": "List or install the real database servers.",
    "play": "Explore a simulated cluster in your browser.",
    "gallery": "Write a website with the lesson and replays of real incidents.",
    "course": "Write exercises for students, or grade their answers.",
    "bench": "Benchmark capray itself.",
}
OVERVIEW = """
Examples:
  What happens to etcd if its leader is isolated for 30 s?
    capray run etcd --fault isolate-leader --for 30s
  Which policies are there, and which settings does one of them have?
    capray policies
    capray policies mysql
  How does my own cluster cope with the usual faults (RTO and RPO)?
    capray run --config patroni.yml
  Which settings are best if a host loses power?
    capray choose redis --fault crash-host
  Why were writes lost?
    capray why redis --partition leader-minority --for 40s

`capray run --help` lists the policies and the faults, with more examples.
"""
RUN_EXAMPLES = """
Examples:
  What happens to MySQL Group Replication if the primary is isolated?
    capray run mysql --set replication=group --fault isolate-leader --for 30s
  Does Kafka lose acknowledged records if the leader's host loses power?
    capray run kafka --nodes 3 --set acks=all --set min.insync.replicas=2 \\
      --fault crash-host --require lost_writes=0
  Does Patroni accept writes within 45 s after the primary's process crashes?
    capray run patroni --set synchronous_mode=true --fault crash-process \\
      --require 'write_outage<=45s'
  Does Cassandra stay available at QUORUM if a region is partitioned?
    capray run cassandra --link wan-3dc --set replication_factor=3 \\
      --set write_consistency=QUORUM --set read_consistency=QUORUM \\
      --fault isolate-region
  What does a rolling restart of Redis cost if each primary hands over first?
    capray run redis --nodes 3 --fault rolling-restart,switchover_first=true
  How many writes does MongoDB with w:1 lose at worst in a 30 s partition?
    capray run mongodb --set w=1 --partition leader-minority --for 30s \\
      --seeds 10
  How does my own cluster cope with the usual faults (RTO and RPO)?
    capray run --config patroni.yml
"""
RUN = """
Policies (`capray policies NAME` lists the settings that --set takes):
{policies}

Faults for --fault, with their default durations:
{faults}
  Give another duration with --for, or as in pause=10s. The leader is also \
called the primary. In a policy without a leader, node 0 takes its place. \
Faults of regions need --link wan-3dc or --link three-zones, and those of \
zones need --zones. A crash, a pause or a stop can hit other nodes, as in \
crash-host,node=2 or crash-process=10s,zone=b.

Options of planned faults follow after commas:
  stop=20s,grace=30s,switchover_first=true,start_time=5s
  switchover,to=2
  rolling-restart,order=highest-first,wait=port,down=10s
  A rolling restart also takes the options of stop. Its order is leader-last \
or highest-first, and it waits for caught-up, port or a time such as 30s.

Topologies for --partition:
  leader-minority  a minority with the leader is partitioned from the majority
  majority         a minority without the leader is partitioned from the rest
  isolate-leader   the leader is isolated
  isolate          one follower is isolated
{shapes}
"""
COMMON_SHAPES = ("leader-minority", "majority", "isolate-leader", "isolate")
EVERYDAY = (
    *("--fault", "--partition", "--for", "--nodes", "--set", "--config"),
    *("--seeds", "--require", "--figure", "--json"),
)
CLIENTS = (
    "Each client runs on one node and sends its requests only to that node, unless a scenario "
    "file adds remote clients in [[clients]]."
)


def run_examples() -> str:
    """Return the examples of `capray run --help`, and its policies, faults and topologies."""
    return RUN_EXAMPLES + _list_names()


def _list_names() -> str:
    from capray.policies import POLICIES
    from capray.scenario.named_faults import KINDS, parse_fault_profile
    from capray.scenario.partition_shapes import SHAPES

    return RUN.format(
        policies="  " + ", ".join(sorted(POLICIES)),
        faults="\n".join(
            f"  {name:17}  {parse_fault_profile(name).describe(True)}" for name in KINDS
        ),
        shapes="  Others: " + ", ".join(name for name in SHAPES if name not in COMMON_SHAPES),
    )


class GroupWithExamples(TyperGroup):
    """The group of all commands, whose help has one line for each and ends with `OVERVIEW`."""

    def format_help(self, ctx: Any, formatter: Any) -> None:
        commands = (f"  {name:10}  {summary}" for name, summary in SUMMARIES.items())
        parts = [
            "Usage: capray COMMAND [OPTIONS]",
            wrap(" ".join((self.help or "").split())),
            format_section("Commands", *commands),
            format_section("Options", *describe_options(self, ctx).values()),
            wrap(OVERVIEW.strip()),
        ]
        formatter.write("\n\n".join(parts))


class RunWithExamples(Command):
    """The command `run`, whose help shows its examples and its everyday options first."""

    def format_rows(self, rows: dict[str, str]) -> str:
        everyday = [rows.pop(flag) for flag in EVERYDAY]
        parts = [
            wrap(CLIENTS),
            wrap(RUN_EXAMPLES.strip()),
            format_section("Everyday options", *everyday),
            wrap(_list_names().strip()),
            format_section("Other options", *rows.values()),
        ]
        return "\n\n".join(parts)
