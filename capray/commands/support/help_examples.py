"""The examples of `capray --help`, and the layout of the help of `run` and `sweep`.

Typer reflows an epilog as prose, which would break the commands, and always puts it last. These
classes therefore print the text themselves. A test runs every line that begins with `capray run`.
"""

from collections.abc import Mapping
from typing import Any

from typer.core import TyperCommand, TyperGroup

from capray.commands.terminal.wrap_and_progress import columns, wrap_line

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
# The sections of the help of `capray sweep` and of the scripts. The first has a script's own options.
SWEEP_SECTIONS = {
    "What to sweep": (
        *("--policy", "--durations", "--nodes", "--partition", "--set", "--grid"),
        *("--total-rate", "--keys", "--zones", "--config", "--measure"),
    ),
    "How many trials to run": ("--scale", "--seeds", "--until-interval", "--max-seeds"),
    "Results and output": ("--out", "--fresh", "--check", "--open", "--all", "--json", "--help"),
    "Where trials run": ("--engine", "--address", "--database", "--server-path"),
    "Tuning Ray": (
        *("--on-actors", "--in-flight", "--nodes-per-actor", "--fleets", "--placement"),
        *("--ray-calls", "--dashboard"),
    ),
}
VALUE_NAMES = {
    **dict.fromkeys(("--for", "--at"), "DURATION"),
    **dict.fromkeys(("--nodes", "--seed", "--rate"), "N"),
    **dict.fromkeys(("--figure", "--history", "--shiviz"), "FILE"),
    **dict.fromkeys(
        ("--seeds", "--max-seeds", "--in-flight", "--nodes-per-actor", "--fleets"), "N"
    ),
    "--until-interval": "METRIC=WIDTH",
    "--out": "DIR",
    "--trace": "FROM,TO",
    "--address": "ADDRESS",
}
SCENARIO = (
    "SCENARIO is the name of a policy or of a built-in incident, or a TOML file with a scenario or "
    "a story. Options override the file."
)
CLIENTS = (
    "Each client runs on one node and sends its requests only to that node, unless a scenario "
    "file adds remote clients in [[clients]]."
)
WIDEST = 100  # Longer lines of prose are hard to read.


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
    """The group of all commands, whose help ends with `OVERVIEW`."""

    def format_help(self, ctx: Any, formatter: Any) -> None:
        super().format_help(ctx, formatter)
        formatter.write(OVERVIEW)


class RunWithExamples(TyperCommand):
    """The command `run`, whose help begins with its examples and its everyday options."""

    def format_help(self, ctx: Any, formatter: Any) -> None:
        options = _list_visible_options(self, ctx)
        everyday = [options.pop(name) for name in EVERYDAY]
        about = [self.help or "", SCENARIO, CLIENTS]
        lines = ["Usage: capray run [OPTIONS] [SCENARIO]", "", " ".join(about)]
        lines += RUN_EXAMPLES.splitlines()
        lines += ["", "Everyday options:", *map(describe_option, everyday)]
        lines += _list_names().splitlines()
        lines += ["", "Other options:", *map(describe_option, options.values())]
        _write_lines(lines, formatter)


class SweepWithSections(TyperCommand):
    """The command `sweep`, whose help begins with what to sweep and ends with the tuning of Ray."""

    def format_help(self, ctx: Any, formatter: Any) -> None:
        rows = {flag: describe_option(it) for flag, it in _list_visible_options(self, ctx).items()}
        _write_lines(["Usage: capray sweep [OPTIONS] [FILE.toml]", "", self.help or ""], formatter)
        formatter.write(f"\n{format_sweep_sections(rows)}\n")


def format_sweep_sections(rows: Mapping[str, str]) -> str:
    """Arrange the rows of a sweep's options, which are given by flag, under their headings."""
    left = dict(rows)
    sections = {
        heading: [left.pop(flag) for flag in flags if flag in left]
        for heading, flags in SWEEP_SECTIONS.items()
    }
    next(iter(sections.values())).extend(left.values())
    return "\n\n".join(_wrap([f"{heading}:", *own]) for heading, own in sections.items() if own)


def _list_visible_options(command: TyperCommand, ctx: Any) -> dict[str, Any]:
    return {
        max(param.opts, key=len): param
        for param in command.get_params(ctx)
        if param.param_type_name == "option" and not getattr(param, "hidden", False)
    }


def _write_lines(lines: list[str], formatter: Any) -> None:
    formatter.write(_wrap(lines) + "\n")


def _wrap(lines: list[str]) -> str:
    wrapped: list[str] = []
    for line in "\n".join(lines).split("\n"):
        # A line that is continued with a backslash is already laid out.
        wrapped += [line] if line.endswith("\\") else wrap_line(line, min(columns(), WIDEST))
    return "\n".join(wrapped)


def describe_option(option: Any) -> str:
    """Return an option of a command and its description as one row of a table."""
    name = max(option.opts, key=len)
    value = "" if option.is_flag else f" {option.metavar or VALUE_NAMES.get(name, 'NAME')}"
    shown = option.show_default if isinstance(option.show_default, str) else option.default
    return format_option_row(name + value, option.help, shown)


def format_option_row(typed: str, description: str, default: object = None) -> str:
    """Return a row of the help. `typed` is the option with a placeholder for its value."""
    start = f"  {typed:19}  " if len(typed) <= 19 else f"  {typed}\n{'':23}"
    return f"{start}{description}" + (f" The default is {default}." if default else "")
