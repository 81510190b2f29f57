"""The examples at the end of `capray --help` and `capray run --help`.

Typer reflows an epilog as prose, which would break the commands, so these classes print the text
as it is. A test runs every line that begins with `capray run`.
"""

from __future__ import annotations

from typing import Any

from typer.core import TyperCommand, TyperGroup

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
RUN = """
Policies (`capray policies NAME` lists the settings that --set takes):
{policies}

Faults for --fault, with their default durations:
{faults}
  Give another duration with --for, or as in pause=10s. The leader is also
  called the primary. In a policy without a leader, node 0 takes its place.
  Faults of regions need --link wan-3dc.

Topologies for --partition:
  leader-minority  a minority with the leader is partitioned from the majority
  majority         a minority without the leader is partitioned from the rest
  isolate-leader   the leader is isolated
  isolate          one follower is isolated
{shapes}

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
  How many writes does MongoDB with w:1 lose in a 30 s partition?
    capray run mongodb --set w=1 --partition leader-minority --for 30s
  How does my own cluster cope with the usual faults (RTO and RPO)?
    capray run --config patroni.yml
"""
COMMON_SHAPES = ("leader-minority", "majority", "isolate-leader", "isolate")


def run_examples() -> str:
    """Return the end of `capray run --help`, which lists the policies, faults and topologies."""
    from textwrap import fill

    from capray.choose.named_fault_templates import KINDS, parse_fault_profile
    from capray.policies import POLICIES
    from capray.scenario.partition_shapes import SHAPES

    def wrap(text: str) -> str:
        return fill(text, 79, initial_indent="  ", subsequent_indent="  ", break_on_hyphens=False)

    return RUN.format(
        policies=wrap(", ".join(sorted(POLICIES))),
        faults="\n".join(f"  {name:17}{parse_fault_profile(name).said(True)}" for name in KINDS),
        shapes=wrap("Others: " + ", ".join(name for name in SHAPES if name not in COMMON_SHAPES)),
    )


class GroupWithExamples(TyperGroup):
    """The group of all commands, whose help ends with `OVERVIEW`."""

    def format_help(self, ctx: Any, formatter: Any) -> None:
        super().format_help(ctx, formatter)
        formatter.write(OVERVIEW)


class RunWithExamples(TyperCommand):
    """The command `run`, whose help ends with `run_examples`."""

    def format_help(self, ctx: Any, formatter: Any) -> None:
        super().format_help(ctx, formatter)
        formatter.write(run_examples())
