"""Check that the generated parts of the manual are up to date, and regenerate them as a script.

A generated part stands between `<!-- mark -->` and `<!-- end -->`. The mark is a command whose
output is shown (docs_outputs.py), or a key of MARKS. `python tests/test_docs_tables.py` rewrites
these parts, the reference pages and the pictures.
"""

import ast
import io
import os
import re
import shutil
import sys
import tempfile
import textwrap
from contextlib import redirect_stdout
from functools import cache, partial
from inspect import getdoc
from pathlib import Path

import msgspec
import pytest
from support.doc_pages import PAGES, ROOT, markdown_table
from support.docs_databases import CONFIGURATIONS, tabulate_configurations
from support.docs_outputs import incidents, output
from support.docs_reference import reference_pages
from support.layers import MAY_IMPORT, PACKAGE
from support.validation_tables import TABLES as VALIDATION_TABLES
from support.validation_tables import newest_schedules

import capray
from capray.commands.compare import compare_directories
from capray.commands.maintenance.lesson_animation_svg import draw_lesson
from capray.errors import show_us
from capray.measures.measure import DEFINED, definition_of
from capray.play.animation.select_compared_policies import build_session_from_file
from capray.policies import POLICIES, load
from capray.report.figures.static.canvas import render_svg_versions
from capray.scenario.fault_kinds import KINDS
from capray.scenario.latency.distributions import AnyDistribution, inverse_cdf_table
from capray.scenario.links import DISKS, PRESETS
from capray.scenario.membership_changes import CHANGES
from capray.scenario.partition_shapes import NAMED, complete_partition, resolve
from capray.scenario.scenario import from_dict
from capray.simulation.trial import simulate
from capray.studies import replace_member
from capray.studies.differential import accuracy
from capray.studies.framework.measured_vs_published import group_by
from capray.studies.framework.study import read_study_results
from capray.sweep.run import build_default_row
from capray.vocabulary import metric_column, metric_names

pytestmark = pytest.mark.extended

DOCS = ROOT / "docs"
ANEW = "run: python tests/test_docs_tables.py"
READ_FROM = {"H": "History", "V": "Replica versions", "C": "Counters"}
# The manual's site contains only files in docs/, so these stored figures are copied there.
COPIED = {
    "partial-partitions.svg": ROOT / "results/ci-partial-partitions/plot.svg",
    "planned-restarts.svg": ROOT / "results/planned-restarts/plot.svg",
    "planned-restarts-partition.svg": ROOT / "results/planned-restarts/partition.svg",
}
# A mark and the text under it.
# A part holds no further comment, so this skips the parts that tests/test_readme.py generates.
BETWEEN = re.compile(r"<!-- ([^\n]+?) -->\n((?:(?!<!-- ).)*?)<!-- end -->", re.DOTALL)
MARKED = [(page, *found) for page in PAGES[1:] for found in BETWEEN.findall(page.read_text())]


def measures(heading: str) -> str:
    """Tabulate the definitions of one group of metrics, which the report also shows."""
    found = []
    for one in DEFINED[heading]:
        names = ", ".join(
            f"`{name}`"
            + ("" if metric_column(name) == name else f" (stored as `{metric_column(name)}`)")
            for name in metric_names(one.measure)
        )
        found.append((names, one.text, one.worse.capitalize(), READ_FROM[one.of], one.source))
    return markdown_table(("Metric", "Definition", "Worse", "Computed from", "Source"), found)


def folders() -> str:
    """Tabulate the packages in the order in which they may import.

    The shared top-level modules need a docstring too, but get no row.
    """
    found = []
    for name in MAY_IMPORT:
        path = PACKAGE / f"{name}.py"
        is_file = path.exists()
        words = ast.get_docstring(
            ast.parse((path if is_file else PACKAGE / name / "__init__.py").read_text())
        )
        assert words and len(words) > len(name) + 10, f"{name}/__init__.py says nothing"
        if not is_file:
            found.append((f"`{name}/`", " ".join(words.split("\n\n")[0].split())))
    return markdown_table(("Folder", "What it holds"), found)


def public_names() -> str:
    """Return the names of `capray.__all__` as a paragraph."""
    names = ", ".join(f"`{name}`" for name in sorted(capray.__all__, key=str.casefold))
    return textwrap.fill(names, 100) + "\n"


def policies() -> str:
    """Tabulate what every policy models, with a link to the policy's reference page."""
    found = []
    for name in POLICIES:
        introduction = said(sys.modules[load(name).__module__])
        subject = re.match(r"This policy models (.+?)\.( |$)", introduction)
        assert subject, f'The docstring of {name} must begin with "This policy models".'
        found.append((f"[`{name}`](reference/policies/{name}.md)", subject[1]))
    return markdown_table(("Policy", "What it models"), found)


def order_of_members() -> str:
    """One of three is dead: what each order comes to, by the committed results."""
    answers = read_study_results(ROOT / "results" / "ci-members").answers
    of_three = [one for one in answers if (one["servers"], one["dead"]) == (3, 1)]
    found = []
    for store, group in group_by(of_three, lambda one: one["store"]).items():
        by_order = {one["order"]: one for one in group}
        if store.startswith(("etcd", "ZooKeeper")):
            added, removed = by_order[replace_member.ADD], by_order[replace_member.REMOVE]
            found.append(
                (
                    store,
                    replace_member.format_case_cell(added),
                    replace_member.format_case_cell(removed),
                    added["rule"],
                )
            )
    return markdown_table(("Configuration", "Add first", "Remove first", "Reason"), found)


def links() -> str:
    """What messages take on the links that have a name."""
    found = []
    for name, (link, source) in PRESETS.items():
        times = [link.by_class.get("write", link.latency), link.latency]
        shown = [
            show_us(near(link.floor_us + at(one, share))) for one in times for share in (0.5, 0.99)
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


def disks() -> str:
    """What a synced write takes on the disks that have a name."""
    return markdown_table(
        ("Preset", "Median fsync latency", "p99 fsync latency"),
        [
            (f"`{name}`", *(show_us(near(at(one, share))) for share in (0.5, 0.99)))
            for name, one in DISKS.items()
        ],
    )


def kinds() -> str:
    """What each kind of fault does; those that change members stand in a table of their own."""
    found = [(f"`{name}`", said(kind)) for name, kind in KINDS.items() if name not in CHANGES]
    return markdown_table(("`kind`", "Effect"), found)


def shapes() -> str:
    """Whom each shape cuts off, and the links or groups of five nodes that mean the same."""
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
        found.append((f"`{name}`", said(shape.cut), equivalent))
    return markdown_table(("`shape`", "Topology", "Equivalent for 5 nodes with leader 0"), found)


def said(one: object) -> str:
    """The first paragraph of its docstring, as a line."""
    return " ".join((getdoc(one) or "").partition("\n\n")[0].split())


def at(one: AnyDistribution, share: float) -> int:
    """A quantile, microseconds."""
    return inverse_cdf_table(one).draw(int(share * 2**64))


def near(us: int) -> int:
    """Two digits of it, which is what a reader compares."""
    return int(float(f"{us:.2g}")) if us else 0


def draw_comparison() -> str:
    """Draw the figure of `capray compare` for Cassandra at two consistency levels."""
    with tempfile.TemporaryDirectory() as folder, redirect_stdout(io.StringIO()):
        both = Path(folder, "before"), Path(folder, "after")
        for directory, level in zip(both, ("ONE", "QUORUM")):
            settings = {"read_consistency": level, "write_consistency": level}
            sweep = capray.Sweep(
                name="mine",
                variants=(
                    capray.Variant(label="Cassandra", policy="cassandra", settings=settings),
                ),
                grids=(capray.Grid(nodes=(3,), durations=("5s", "10s", "20s")),),
                seeds=3,
                after="10s",
                base={"workload": {"rate": 5}},
            )
            capray.run_sweep(sweep, directory, "local")
        figure = Path(folder, "comparison.svg")
        compare_directories(*both, [], [], [], False, None, False, figure=figure)
        return figure.read_text()


@cache
def pictures() -> dict[str, str]:
    """Draw the lesson's pictures, a comparison and the models' errors, by their names in docs/."""
    lesson = msgspec.to_builtins(build_session_from_file(None, [], [], {}).show())
    drawn = render_svg_versions("lesson", lambda *look: draw_lesson(lesson, *look))
    drawn["comparison.svg"] = draw_comparison()
    return {**drawn, "accuracy.svg": accuracy.draw_plot(newest_schedules())}


MARKS = {
    **VALIDATION_TABLES,
    **{
        f"configurations of {name}": partial(tabulate_configurations, name, DOCS / f"{name}.md")
        for name in CONFIGURATIONS
    },
    **{heading: partial(measures, heading) for heading in DEFINED},
    "add or remove first": order_of_members,
    "incidents": incidents,
    "folders": folders,
    "public names": public_names,
    "policies": policies,
    "link presets": links,
    "disk presets": disks,
    "kinds of faults": kinds,
    "shapes": shapes,
}


def today(mark: str, page: Path) -> str:
    """Return the text that belongs under a mark."""
    return output(mark, page) if mark.startswith("capray ") else MARKS[mark]()


def written(page: Path, found: re.Match[str]) -> str:
    """Return a mark with the text that belongs under it."""
    return f"<!-- {found[1]} -->\n{today(found[1], page)}<!-- end -->"


# what `capray choose` prints is held by tests/choose/test_choose.py, which runs it anyway
SKIPPED = ("capray choose",)
if not os.environ.get("CAPRAY_FULL"):
    SKIPPED += ("capray run --config", "configurations of")  # These take 20 s of CPU time.
HELD = [one for one in MARKED if not one[1].startswith(SKIPPED)]


@pytest.mark.parametrize(("page", "mark", "text"), HELD, ids=[one[1] for one in HELD])
def test_generated_sections_of_the_docs_are_up_to_date(page: Path, mark: str, text: str) -> None:
    assert text == today(mark, page), ANEW


def test_every_generated_table_is_used_and_every_output_block_is_generated() -> None:
    assert MARKS.keys() <= {mark for _, mark, _ in MARKED}
    for page in PAGES[1:]:
        fences = re.findall(r"^```(.*)", BETWEEN.sub("", page.read_text()), re.MULTILINE)
        assert not {"", "text"} & set(fences[::2]), f"{page.name}: an output without a mark"


def test_the_drawn_pictures_are_up_to_date() -> None:
    for name, text in pictures().items():
        assert (DOCS / name).read_text() == text, ANEW


def test_the_copied_figures_equal_the_stored_results() -> None:
    for name, source in COPIED.items():
        assert (DOCS / name).read_bytes() == source.read_bytes(), ANEW


def test_generated_reference_pages_are_up_to_date() -> None:
    stored = {str(path.relative_to(DOCS)): path for path in (DOCS / "reference").rglob("*.md")}
    assert stored.keys() == reference_pages().keys(), ANEW
    for name, text in reference_pages().items():
        assert stored[name].read_text() == text, f"{name}: {ANEW}"


def test_every_result_column_is_defined_on_the_metrics_page() -> None:
    cut = {"shape": "majority", "at": "1s", "for": "2s"}
    scenario = from_dict({"policy": "cassandra", "faults": [cut], "duration": "4s"})
    row = build_default_row(scenario, simulate(scenario))
    assert row["allowed_worst_node_read"] is not None and row["conflicts"] is not None
    text = (DOCS / "measures.md").read_text()
    for column in row.keys() - {"record"}:
        found = definition_of(column)
        assert found is not None and f"| `{metric_names(found.measure)[0]}`" in text, column


def regenerate(arguments: list[str]) -> None:
    """Rewrite the pages named in `arguments`, or all pages, pictures and reference pages."""
    chosen = [Path(name).resolve() for name in arguments]
    for page in chosen or PAGES[1:]:
        page.write_text(BETWEEN.sub(partial(written, page), page.read_text()))
    if not chosen:
        for name, text in {**pictures(), **reference_pages()}.items():
            (DOCS / name).parent.mkdir(parents=True, exist_ok=True)
            (DOCS / name).write_text(text)
        for name, source in COPIED.items():
            shutil.copyfile(source, DOCS / name)


if __name__ == "__main__":
    regenerate(sys.argv[1:])
