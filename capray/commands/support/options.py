"""The options of `capray`'s commands: their names, their help; and the line that was typed.

Decides: the words that `--help` prints.
May not know: what is done with them.
"""

from __future__ import annotations

import shlex
import sys
from pathlib import Path
from typing import Annotated

from typer import Argument, Option

AT, FOR = "10s", "20s"  # of --partition, where nothing else is said


def command_line() -> str:
    """The command as it was typed, for manifests."""
    name = Path(sys.argv[0]).name
    return shlex.join(["capray" if name in ("cli.py", "__main__.py") else name, *sys.argv[1:]])


# ---- of several commands -------------------------------------------------------------------------
Json = Annotated[
    bool, Option("--json", help="One JSON object a line on standard output, nothing else.")
]
Engine = Annotated[
    str,
    Option(
        help="Where trials run: actors (each node is a Ray actor), tasks (each trial is a Ray "
        "task), mixed (some trials on actors, the others in tasks) or local (without Ray)."
    ),
]
Address = Annotated[
    str | None,
    Option(
        help="Address of a running Ray cluster, or auto; without it, Ray starts on this machine."
    ),
]
Over = Annotated[
    list[str],
    Option(
        "--grid",
        help="Every combination of these values too: of a setting, or a field of the scenario, its "
        "workload or its links.",
        metavar="NAME=VALUE,...",
    ),
]
OwnMeasures = Annotated[
    list[str],
    Option(
        "--measure",
        help="A measure of your own, module:function: of a record, it gives named numbers.",
        metavar="MODULE:FUNCTION",
    ),
]
Fresh = Annotated[
    bool, Option("--fresh", help="Delete the results that are there, and start again.")
]
History = Annotated[
    Path | None, Option(help="Write the history here: .jsonl, or .edn as Jepsen's; either .gz.")
]
Shiviz = Annotated[Path | None, Option(help="Write the messages here, as a log for ShiViz.")]
Trace = Annotated[
    str | None,
    Option(help="FROM,TO: the part of the trial that --shiviz shows; default: all of it."),
]

# ---- capray run ----------------------------------------------------------------------------------
ScenarioFile = Annotated[
    Path | None,
    Argument(help="A scenario or a story in TOML, or an incident's name; options override it."),
]
Policy = Annotated[
    str | None, Option(help="A policy's name (see `capray policies`), or package.module:Class.")
]
Nodes = Annotated[int | None, Option(help="Nodes of the simulated cluster.")]
Seed = Annotated[int | None, Option(help="The trial's seed; default: the story's own, or 0.")]
Partition = Annotated[str | None, Option(help="Shape, groups 0|1,2 or links 0-1.")]
At = Annotated[
    str | None,
    Option(help="When the cut begins; the trial goes on for 20 s after it ends.", show_default=AT),
]
For = Annotated[
    str | None,
    Option("--for", help="How long it lasts, or a distribution of the field.", show_default=FOR),
]
On = Annotated[
    str | None,
    Option(
        help="The event that sets the cut off, from --at on: message:NAME, persisted or role:NAME.",
        metavar="EVENT",
    ),
]
Link = Annotated[
    str | None, Option(help="A link preset: lan, wan-3dc, lnkd-ssd, lnkd-disk, ymmr, wan.")
]
Disk = Annotated[str | None, Option(help="A disk preset: memory, ssd, disk, fsync-2ms.")]
Rate = Annotated[float | None, Option(help="Operations a second and node.")]
Set = Annotated[
    list[str], Option("--set", help="A setting of the policy, KEY=VALUE; repeat for more.")
]
Fear = Annotated[
    list[str],
    Option(
        help="What happens, as `capray choose` has it: region-cut, leader-cut, crash, pause=3s, "
        "slow-disk, clock; repeat for one after another."
    ),
]
RunOut = Annotated[Path | None, Option(help="Write a results directory with report here.")]
TrialFigure = Annotated[
    Path | None,
    Option(
        "--figure", help="Draw the trial here: as a page (.html) or a picture (.svg .pdf .png)."
    ),
]
StoryVariant = Annotated[str, Option("--variant", help="Tell this variant of the story.")]
All = Annotated[bool, Option("--all", help="Print every measure, not a page of them.")]

# ---- capray sweep --------------------------------------------------------------------------------
SweepFile = Annotated[
    Path | None,
    Argument(help="A sweep in TOML; without it, the main job at its default scale."),
]
SweepOut = Annotated[
    Path | None,
    Option(help="Results directory (results/NAME); a sweep that was begun there goes on."),
]
Seeds = Annotated[
    int | None, Option(help="Seeds for each point; default: the file's, or the scale's.")
]
Scale = Annotated[str, Option(help="Of the main job, or an experiment: ci, default or full.")]
UntilInterval = Annotated[
    str | None,
    Option(
        help="MEASURE=WIDTH: add seeds to a point until this measure's 95 % interval is so narrow."
    ),
]
MaxSeeds = Annotated[
    int | None,
    Option(help="The most that --until-interval adds up to (default: 20 x the seeds at first)."),
]
InFlight = Annotated[
    int | None,
    Option(help="Trials in flight at once on the actors.", show_default="512"),
]
NodesPerActor = Annotated[int, Option(help="Simulated nodes that one node actor hosts.")]
Fleets = Annotated[
    str,
    Option(
        help="Network actors with their node actors, side by side: auto (by the processors) or a number."
    ),
]
Placement = Annotated[
    str, Option(help="A fleet's actors on one machine (pack), or over the machines (spread).")
]
OnActors = Annotated[
    str,
    Option(
        help="The trials that the engine mixed runs on node actors: first-seed (of every point) or "
        "sample (about one trial for each policy, which is faster)."
    ),
]
RayCalls = Annotated[
    bool,
    Option(
        "--ray-calls",
        help="Send every turn of a node actor as a plain Ray call instead of over a Unix socket. "
        "This is several times slower.",
    ),
]
Dashboard = Annotated[
    bool,
    Option(
        "--dashboard",
        help="Start Ray's dashboard, so that `ray list actors` shows the nodes. This needs the "
        "extra `cluster`.",
    ),
]
Digest = Annotated[bool, Option("--all", help="Print the number of trials and their digest too.")]
Open = Annotated[
    bool, Option("--open", help="Open the page in the browser as soon as it is there.")
]

# ---- capray search -------------------------------------------------------------------------------
SearchFile = Annotated[
    Path | None,
    Argument(help="A scenario in TOML: what it says is not drawn, but for its faults."),
]
Claims = Annotated[
    list[str],
    Option(
        "--claim",
        help="What must hold; repeat for more. Without it, what the policy promises.",
        metavar="NAME",
    ),
]
SearchFor = Annotated[str, Option("--for", help="How long to look.", show_default="1min")]
FaultKinds = Annotated[
    list[str],
    Option("--fault", help="Only faults of this kind; repeat for more.", metavar="KIND"),
]
Against = Annotated[
    str, Option(help="A policy that must keep the claim on the same schedule: your last version.")
]
SearchSeed = Annotated[int, Option(help="Of the search: the same one tries the same schedules.")]
Schedules = Annotated[int, Option(help="Try so many, in place of a time.", show_default=False)]
SearchOut = Annotated[
    Path | None, Option(help="Write finds into this directory (results/search-POLICY).")
]

# ---- capray bench --------------------------------------------------------------------------------
BenchNodes = Annotated[
    str | None, Option(help="Only the main job's growth with nodes, at these sizes: 3,25,100.")
]
BenchTrials = Annotated[
    str | None, Option(help="Only its growth with trials, at these numbers: 100,10000,100000.")
]
