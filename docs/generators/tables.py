"""Generate the manual's tables of metrics, packages, policies, presets and faults."""

import re
import sys
import textwrap
from collections.abc import Mapping, Sequence
from inspect import getdoc

import capray
from capray.addons.configs.cluster import Affects
from capray.addons.configs.harm import Harm
from capray.addons.configs.premise import Premise
from capray.errors import show_us
from capray.measures.measure import DEFINED
from capray.policies import POLICIES, load
from capray.scenario.fault_kinds import KINDS
from capray.scenario.latency.distributions import AnyDistribution, inverse_cdf_table
from capray.scenario.links import DISKS, PRESETS
from capray.scenario.membership_changes import CHANGES
from capray.scenario.named_faults import KINDS as NAMED_FAULTS
from capray.scenario.named_faults import FaultProfile
from capray.scenario.partition_shapes import NAMED, complete_partition, resolve
from capray.sweep.results import Results
from capray.sweep.study_framework.scripts import load_script
from generators.doc_pages import ROOT, markdown_table

PACKAGE = ROOT / "capray"
READ_FROM = {"H": "History", "V": "Replica versions", "C": "Counters"}
# The rule of the real database that decides the outcomes of each configuration of members.py.
REPLACEMENT_RULES = {
    "etcd": "The member that receives the request must have been connected to every voter for 5 s "
    "(etcd, mayAddMember, --strict-reconfig-check). No member can be added while a voter is down, "
    "but an unreachable member can always be removed (mayRemoveMember).",
    "etcd, unchecked": "A voter counts as soon as its addition is applied, even if it is not running "
    "(etcd-io/raft, applyConfChange). 2 of 4 voters are running, and the quorum is 3.",
    "ZooKeeper, reconfig": "ZooKeeper proposes a new configuration only if a quorum of the new "
    "ensemble is in sync (isQuorumSynced). 2 servers are running, and the quorum is 3 of 4.",
    "ZooKeeper, restarts": "Each server computes the quorum from its own configuration file "
    "(ZooKeeper, QuorumMaj). Once the files list 4 servers, 3 must be running, and 2 are running.",
    "Redis, Sentinels reset": "A primary serves writes on its own. A failover needs a majority of "
    "all Sentinels that were ever seen, and SENTINEL RESET makes them forget the failed ones.",
    "Redis, not reset": "The new Sentinel has not seen the failed ones, so only it can win a "
    "failover, and chance decides whether it asks for votes first.",
    "PostgreSQL, Patroni": "The new server's host runs no etcd, so 2 of the original 3 etcd members "
    "must be running.",
    "PostgreSQL, repmgr": "A primary serves writes on its own. Its successor must see more than half "
    "of the registered standbys, including failed ones (repmgr, do_election).",
    "Cassandra, QUORUM": "A joining node raises the acknowledgements that a write needs from two to "
    "three (Cassandra, blockForWrite). Its bootstrap fails while a replica is down "
    "(consistent.rangemovement), and the ring counts it as joining for five more minutes.",
}


def tabulate_metrics(heading: str) -> str:
    """Tabulate the definitions of one group of metrics, which the report also shows."""
    found = [
        (f"`{one.measure}`", one.text, one.worse.capitalize(), READ_FROM[one.of], one.source)
        for one in DEFINED[heading]
    ]
    return markdown_table(("Metric", "Definition", "Worse", "Computed from", "Source"), found)


def tabulate_harmful_keys(harms: Mapping[str, Harm]) -> str:
    """Tabulate a database's harmful keys, with one row for all keys that share an effect."""
    rows: dict[tuple[str, Affects], list[str]] = {}
    for key, harm in harms.items():
        rows.setdefault((harm.effect, harm.affects), []).append(f"`{key}`")
    found = []
    for (effect, affects), keys in rows.items():
        names = ", ".join(str(one.name).lower() for one in Affects if one in affects)
        found.append((", ".join(keys), effect, "all" if Affects.LOSSES in affects else names))
    return markdown_table(("Key", "With a harmful value, the key…", "Conditions"), found)


def tabulate_premises(premises: Sequence[Premise]) -> str:
    """Tabulate a database's premises, each with the place that shows the truth."""
    found = [
        (f"`{one.name}`", one.command, ", ".join(f"`{name}`" for name in one.settings), one.affects)
        for one in premises
    ]
    return markdown_table(("Premise", "Check", "Settings that settle it", "Metrics"), found)


def list_public_names() -> str:
    """Return the names of `capray.__all__` as a paragraph."""
    names = ", ".join(f"`{name}`" for name in sorted(capray.__all__, key=str.casefold))
    return textwrap.fill(names, 100) + "\n"


def tabulate_policies() -> str:
    """Tabulate what every policy models, with a link to the policy's reference page."""
    found = []
    for name in POLICIES:
        introduction = first_paragraph(sys.modules[load(name).__module__])
        subject = re.match(r"This policy models (.+?)\.( |$)", introduction)
        assert subject, f'The docstring of {name} must begin with "This policy models".'
        found.append((f"[`{name}`](reference/policies/{name}.md)", subject[1]))
    return markdown_table(("Policy", "What it models"), found)


def tabulate_replacement_orders() -> str:
    """Tabulate the stored outcomes of both orders of replacing one of three servers."""
    outcomes = load_script("members").table(Results(ROOT / "results" / "ci-members"))
    found = [(*row, REPLACEMENT_RULES[row[0]]) for row in outcomes.rows()]
    return markdown_table(("Configuration", "Add first", "Remove first", "Reason"), found)


def tabulate_links() -> str:
    """Tabulate the latencies of the link presets."""
    found = []
    for name, (link, source) in PRESETS.items():
        times = [link.by_class.get("write", link.latency), link.latency]
        shown = [
            show_us(round_time(link.floor_us + quantile_us(one, share)))
            for one in times
            for share in (0.5, 0.99)
        ]
        far = sorted({us for row in link.regions for us in row} - {0})
        between = ", ".join(show_us(us) for us in far) or "none"
        found.append((f"`{name}`", *shown, between, source))
    heading = (
        "Preset",
        "Write messages, median",
        "Write messages, p99",
        "Other messages, median",
        "Other messages, p99",
        "Added delays between regions",
        "Source of the measurements",
    )
    return markdown_table(heading, found)


def tabulate_disks() -> str:
    """Tabulate the fsync latencies of the disk presets."""
    return markdown_table(
        ("Preset", "Median fsync latency", "p99 fsync latency"),
        [
            (f"`{name}`", *(show_us(round_time(quantile_us(one, share))) for share in (0.5, 0.99)))
            for name, one in DISKS.items()
        ],
    )


def tabulate_fault_kinds() -> str:
    """Tabulate the kinds of faults, except the membership changes, which have their own table."""
    found = [
        (f"`{name}`", first_paragraph(kind)) for name, kind in KINDS.items() if name not in CHANGES
    ]
    return markdown_table(("`kind`", "Effect"), found)


def tabulate_named_faults() -> str:
    """Tabulate the values of `--fault`, each with its effect at its default duration."""
    found = [
        (f"`{name}`", FaultProfile(name, template.usual_us).describe(has_leader=True))
        for name, template in NAMED_FAULTS.items()
    ]
    return markdown_table(("`--fault`", "What happens by default"), found)


def tabulate_shapes() -> str:
    """Tabulate the partition topologies, with the equivalent groups or links of five nodes."""
    found = []
    for name, shape in NAMED.items():
        cut = resolve(name, 5, 0, regions=("a", "b", "c"))
        groups = "\\|".join(",".join(map(str, group)) for group in cut.groups)
        links = [
            f"{a}-{b}" if (b, a) in cut.blocked else f"{a}>{b}"
            for a, b in sorted(cut.blocked)
            if a < b or (b, a) not in cut.blocked
        ]
        whole = cut.groups and set(cut.blocked) == set(complete_partition(cut.groups).blocked)
        same = groups if whole else ", ".join(links)
        equivalent = same and f"`{same}`"
        if shape.select:
            equivalent += " in three zones" if shape.by_zone else ", for example"
        found.append((f"`{name}`", first_paragraph(shape.cut), equivalent))
    return markdown_table(("`shape`", "Topology", "Equivalent for 5 nodes with leader 0"), found)


def first_paragraph(one: object) -> str:
    """Return the first paragraph of an object's docstring as one line."""
    return " ".join((getdoc(one) or "").partition("\n\n")[0].split())


def quantile_us(one: AnyDistribution, share: float) -> int:
    """Return a quantile of a latency distribution in microseconds."""
    return inverse_cdf_table(one).draw(int(share * 2**64))


def round_time(us: int) -> int:
    """Round a time to two significant digits."""
    return int(float(f"{us:.2g}")) if us else 0
