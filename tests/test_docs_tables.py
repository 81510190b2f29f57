"""Tables of docs/ that stand in the source too: the pages show what the source says.

`python tests/test_docs_tables.py` writes them and the lesson's pictures anew.
"""

import ast
import re
from functools import cache
from inspect import getdoc
from pathlib import Path

import msgspec
import pytest
from test_layers import MAY_IMPORT, PACKAGE

from capray.commands.experiment import questions
from capray.commands.loop import draw_lesson
from capray.commands.policies import meaning, settings_table, typed
from capray.errors import show_us
from capray.measures.measure import DEFINED, definition_of
from capray.play.cast import stage_of
from capray.policies import POLICIES, load
from capray.report.figures.svg import four_looks
from capray.scenario.distributions import AnyDistribution
from capray.scenario.distributions import table as table_of
from capray.scenario.fault_kinds import KINDS
from capray.scenario.links import DISKS, PRESETS
from capray.scenario.members import CHANGES
from capray.scenario.scenario import from_dict
from capray.scenario.shapes import NAMED, complete, resolve
from capray.simulation.trial import simulate
from capray.studies.real_servers import RUNS, measured_servers
from capray.sweep.run import measured

ROOT = Path(__file__).parents[1]
DOCS = ROOT / "docs"
PAGES = {
    "docs/measures.md": 5,
    "docs/measured-servers.md": 1,
    "docs/design.md": 1,
    "docs/policies.md": 2,
    "docs/scenarios.md": 2,
    "docs/faults.md": 2,
    "docs/experiments.md": 1,
}
# What decides most of what a cut does to a store.
STORES = {
    "ZooKeeper 3.8": ("zookeeper", "tick_time", "sync_limit"),
    "etcd 3.4 to 3.6": ("etcd", "version", "election_timeout", "read_consistency"),
    "Cassandra 5.0": (
        "cassandra",
        "replication_factor",
        "read_consistency",
        "write_consistency",
        "read_request_timeout",
        "phi_convict_threshold",
    ),
    "Redis 7.0, Sentinel": ("redis", "down_after", "quorum"),
    "PostgreSQL 15": ("postgres", "standby", "synchronous", "promotion"),
    "Patroni 4.1": ("patroni", "ttl", "synchronous_mode"),
    "Kafka 4.1": (
        "kafka",
        "acks",
        "min_insync_replicas",
        "unclean_leader_election_enable",
    ),
    "MongoDB 8": ("mongodb", "w", "read_concern", "election_timeout"),
    "Dynamo, as in its paper": ("dynamo", "n", "w", "sloppy_quorum"),
    "CRDTs": ("crdt", "type", "gossip_interval"),
    "two-phase commit": ("write-all", "prepare_timeout"),
    "Omni-Paxos 0.2.2": ("omnipaxos", "election_timeout"),
}
READ_FROM = {"H": "history", "V": "versions", "C": "counters"}
CONTRIBUTING = DOCS / "contributing.md"
SHOWN_FILE = re.compile(r"^(<!-- (capray/.*) -->\n```python\n)(?:.*\n)*?```\n", re.MULTILINE)
BETWEEN = re.compile(r"(<!-- (.+?) -->\n)((?:\|.*\n)*)")


def measures(heading: str) -> str:
    """The definitions under a heading, as the report has them."""
    return rows(
        ("measure", "read from", "definition", "source"),
        [(f"`{one.measure}`", READ_FROM[one.of], one.text, one.source) for one in DEFINED[heading]],
    )


def servers() -> str:
    """The medians of the measured runs."""
    heading = "store|cut|runs|minority: reads, writes|majority: reads, writes|failover|recovery: reads, writes|stale reads|lost writes"
    found = []
    for (system, variant, runs), found_there in zip(RUNS, measured_servers().values(), strict=True):
        median = {name: f"{spread.median:.3g}" for name, spread in found_there.items()}

        def pair(*names: str, median: dict[str, str] = median) -> str:
            return ", ".join(median.get(name, "-") for name in names)

        stale = median["stale"] + (
            f" ({median['stale_max_s']} s)" if float(median["stale"]) else ""
        )
        found.append(
            (
                system,
                variant,
                str(runs),
                pair("av_dur_min_r", "av_dur_min_w"),
                pair("av_dur_maj_r", "av_dur_maj_w"),
                median["failover_w"],
                pair("rec_first_ok_r", "rec_first_ok_w"),
                stale,
                median["lost_acked"],
            )
        )
    return rows(tuple(heading.split("|")), found)


def folders() -> str:
    """What each folder holds, in the order of the data's way, and what it may import."""
    found = []
    for name, allowed in MAY_IMPORT.items():
        path = PACKAGE / f"{name}.py"
        is_file = path.exists()
        words = ast.get_docstring(
            ast.parse((path if is_file else PACKAGE / name / "__init__.py").read_text())
        )
        assert words and len(words) > len(name) + 10, f"{name}/__init__.py says nothing"
        first = " ".join(words.split("\n\n")[0].split())
        found.append((f"`{name}.py`" if is_file else f"`{name}/`", first, allowed or "nothing"))
    return rows(("folder", "what it holds", "may import"), found)


def policies() -> str:
    """Every store with what it claims."""
    return rows(("policy", "what it claims"), [(f"`{n}`", load(n).claims) for n in POLICIES])


def defaults() -> str:
    """The settings that matter most under a cut, with their defaults and sources."""
    found = []
    for store, (policy, *names) in STORES.items():
        told = {row["setting"]: row for row in settings_table(load(policy))}
        for name in names:
            default = f"`{name} = {typed(told[name]['default'])}`"
            found.append((store if name == names[0] else "", default, meaning(told[name])))
    return rows(("store", "default", "meaning and source"), found)


def links() -> str:
    """What messages take on the links that have a name."""
    found = []
    for name, (link, source) in PRESETS.items():
        times = [link.by_class.get("write", link.latency), link.latency]
        shown = [
            ", ".join(show_us(near(link.floor_us + at(one, share))) for share in (0.5, 0.99))
            for one in times
        ]
        far = sorted({us for row in link.regions for us in row} - {0})
        between = ", ".join(show_us(us) for us in far) or "none"
        found.append((f"`{name}`", *shown, between, source))
    heading = "link|write: median, 99 %|any other message|between regions|source"
    return rows(tuple(heading.split("|")), found)


def disks() -> str:
    """What a synced write takes on the disks that have a name."""
    return rows(
        ("disk", "median", "99 %"),
        [
            (f"`{name}`", *(show_us(near(at(one, share))) for share in (0.5, 0.99)))
            for name, one in DISKS.items()
        ],
    )


def kinds() -> str:
    """What each kind of fault does; those that change members stand in a table of their own."""
    found = [(f"`{name}`", said(kind)) for name, kind in KINDS.items() if name not in CHANGES]
    return rows(("`kind`", "what happens"), found)


def shapes() -> str:
    """Whom each shape cuts off, and the links or groups of five nodes that mean the same."""
    found = []
    for name, shape in NAMED.items():
        cut = resolve(name, 5, 0)
        groups = "\\|".join(",".join(map(str, group)) for group in cut.groups)
        links = [
            f"{a}-{b}" if (b, a) in cut.blocked else f"{a}>{b}"
            for a, b in sorted(cut.blocked)
            if a < b or (b, a) not in cut.blocked
        ]
        whole = cut.groups and set(cut.blocked) == set(complete(cut.groups).blocked)
        same = groups if whole else ", ".join(links)
        found.append((f"`{name}`", said(shape.cut), same and f"`{same}`"))
    return rows(("shape", "who is cut off", "the same of five nodes, led by node 0"), found)


def experiments() -> str:
    """What each experiment asks: the first paragraph of its file."""
    found = [(f"`{name}`", text.replace("|", "\\|")) for name, text in questions().items()]
    return rows(("name", "question"), found)


def said(one: object) -> str:
    """The first paragraph of its docstring, as a line."""
    return " ".join((getdoc(one) or "").partition("\n\n")[0].split())


def at(one: AnyDistribution, share: float) -> int:
    """A quantile, microseconds."""
    return table_of(one).draw(int(share * 2**64))


def near(us: int) -> int:
    """Two digits of it, which is what a reader compares."""
    return int(float(f"{us:.2g}")) if us else 0


@cache
def pictures() -> dict[str, str]:
    """The lesson's pictures, by their names in docs/."""
    lesson = msgspec.to_builtins(stage_of(None, [], [], {}).show())
    return four_looks("lesson", lambda *look: draw_lesson(lesson, *look))


def rows(heading: tuple[str, ...], body: list[tuple[str, ...]]) -> str:
    """A table in Markdown."""
    lines = [heading, ("---",) * len(heading), *body]
    return "".join("| " + " | ".join(line) + " |\n" for line in lines)


def table(mark: str) -> str:
    """The table that belongs under a page's mark."""
    return measures(mark) if mark in DEFINED else MARKS[mark]()


MARKS = {
    "the table of measured servers": servers,
    "folders": folders,
    "policies": policies,
    "defaults": defaults,
    "link presets": links,
    "disk presets": disks,
    "kinds of faults": kinds,
    "shapes": shapes,
    "experiments": experiments,
}


def marks(page: str) -> list[tuple[str, str]]:
    """A page's marks, each with the table that stands under it."""
    return [(mark, there) for _, mark, there in BETWEEN.findall((ROOT / page).read_text())]


@pytest.mark.parametrize(("page", "count"), PAGES.items())
def test_a_page_shows_what_the_source_says(page: str, count: int) -> None:
    assert len(marks(page)) == count
    for mark, there in marks(page):
        assert there == table(mark), "run: python tests/test_docs_tables.py"


def test_the_lessons_pictures_are_those_that_capray_draws() -> None:
    for name, text in pictures().items():
        assert (DOCS / name).read_text() == text, "run: python tests/test_docs_tables.py"


def test_every_column_has_a_definition_that_the_page_shows() -> None:
    cut = {"shape": "majority", "at": "1s", "for": "2s"}
    scenario = from_dict({"policy": "cassandra", "faults": [cut], "duration": "4s"})
    row = measured(scenario, simulate(scenario))
    assert row["allowed_worst_node_read"] is not None and row["conflicts"] is not None
    text = (DOCS / "measures.md").read_text()
    for column in row.keys() - {"record"}:
        found = definition_of(column)
        assert found is not None and f"| `{found.measure}` |" in text, column


def with_sources(text: str) -> str:
    """A page with the files that it shows whole as they are."""
    return SHOWN_FILE.sub(lambda found: found[1] + (ROOT / found[2]).read_text() + "```\n", text)


def test_a_page_shows_a_file_as_it_is() -> None:
    text = CONTRIBUTING.read_text()
    assert SHOWN_FILE.search(text) and with_sources(text) == text


if __name__ == "__main__":
    CONTRIBUTING.write_text(with_sources(CONTRIBUTING.read_text()))
    for name in PAGES:
        path = ROOT / name
        path.write_text(BETWEEN.sub(lambda found: found[1] + table(found[2]), path.read_text()))
    for name, text in pictures().items():
        (DOCS / name).write_text(text)
