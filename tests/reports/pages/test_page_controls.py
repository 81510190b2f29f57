"""In Chromium, the pages of the quick start show what their controls select."""

import shutil
from pathlib import Path

import pytest
from generators.chromium import CHROMIUM, open_browser
from support.text_collisions import open_figures

import capray
from capray.common.theme import format_duration, percent

pytestmark = [
    pytest.mark.extended,
    pytest.mark.skipif(CHROMIUM is None, reason="no Chromium on this machine"),
]
QUICK_START = Path(__file__).parents[3] / "results" / "quick-start"
UNFOLD = "for (const fold of document.querySelectorAll('details')) fold.open = true;"
TABLE = """const [head, ...rows] = document.getElementById('trials-table').rows;
const names = [...head.cells].map(cell => cell.title.split(':')[0]);
return rows.map(row => Object.fromEntries([...row.cells].map((it, i) => [names[i], it.textContent])))"""
# This lists the visible controls whose centre a tap would miss.
MISSED = """return [...document.querySelectorAll('a, button, select, input, summary')]
.filter(it => it.checkVisibility()).filter(it => {
  it.scrollIntoView({block: 'center', inline: 'center'});
  const {x, y, width, height} = it.getClientRects()[0];
  return !it.contains(document.elementFromPoint(x + width / 2, y + height / 2));
}).map(it => it.outerHTML.slice(0, 80))"""
# This clicks the centre of each point, and lists the points whose trials the table then lacks.
UNSELECTABLE = """const spots = [...document.querySelectorAll('#curves .desk [data-rows]')];
return [spots.length, spots.filter(spot => {
  spot.scrollIntoView({block: 'center'});
  const {x, y, width, height} = spot.getBoundingClientRect(), {pick, columns} = JSON.parse(spot.dataset.rows);
  const [clientX, clientY] = [x + width / 2, y + height / 2].map(Math.round);
  document.elementFromPoint(clientX, clientY).dispatchEvent(new MouseEvent('click', {bubbles: true, clientX, clientY}));
  const [label, nodes, duration] = [...document.querySelectorAll('#pickers select')].map(it => it.value);
  const metric = document.querySelectorAll('#trials-table th')[5].title.split(':')[0];
  return label !== pick.label || duration !== pick.duration || nodes && nodes !== pick.nodes || metric !== columns[0];
}).map(spot => spot.dataset.rows)]"""


@pytest.fixture(scope="module")
def results(tmp_path_factory):
    directory = shutil.copytree(QUICK_START, tmp_path_factory.mktemp("pages") / "quick-start")
    capray.write_report(directory)
    capray.plot_curves(directory, directory / "plot.html")
    capray.plot_over_time(directory, directory / "over-time.html")
    return capray.Results(directory)


@pytest.fixture(scope="module")
def browser():
    # Without its cache, the browser loads a page again on going back, and restores only the controls.
    with open_browser("--disable-back-forward-cache") as browser:
        yield browser


def visit(browser, page, width=1200):
    browser.size(width, 900)
    browser.open("about:blank")
    browser.open(page.as_uri())
    browser.until("return document.documentElement.dataset.ready")


@pytest.fixture
def report(browser, results):
    visit(browser, results.path / "report.html")
    yield browser
    assert browser.errors() == []


def text_of(browser, name):
    return browser.js(f"return document.getElementById('{name}').textContent")


def choose(browser, name, text):
    browser.js(
        f"const menu = document.getElementById('{name}');"
        f"menu.value = [...menu.options].find(it => it.text.startsWith({text!r})).value;"
        "for (const kind of ['input', 'change']) menu.dispatchEvent(new Event(kind))"
    )


def list_all_trials(browser):
    browser.js("document.querySelector(\"#run a[href='#trials']\").click()")
    browser.js("document.getElementById('reset').click()")


def search(browser, text):
    browser.js(f"const box = document.getElementById('find'); box.value = {text!r}; box.oninput()")
    return int(text_of(browser, "matching").split()[0])


def assert_shows_the_chosen(browser):
    assert "of 21 nodes partitioned for 20 s" in text_of(browser, "numbers-at")
    assert "on 21 nodes" in text_of(browser, "over-time")
    assert text_of(browser, "strips").startswith("Cassandra")
    assert "Time to converge" in text_of(browser, "chosen-metric")
    browser.js("document.querySelector(\"#run a[href='#trials']\").click()")
    assert {(row["nodes"], row["duration"]) for row in browser.js(TABLE)} == {("21", "20s")}
    assert "nodes 21 · duration 20s" in text_of(browser, "trial-detail")


def test_the_content_follows_each_menu_also_after_going_back(report, results):
    report.js(UNFOLD.replace("'details'", "'#numbers > details, #further > details'"))
    menus = {"length": "20 s", "size": "21", "time-size": "21", "trial-pick": "Cassandra"}
    for name, text in (menus | {"metric": "Time to converge"}).items():
        choose(report, name, text)
    assert_shows_the_chosen(report)
    report.js("window.isOld = true")
    report.open((results.path / "lesson.html").as_uri())
    report.js("history.back()")
    report.until("return document.getElementById('size') && document.readyState === 'complete'")
    assert not report.js("return window.isOld")
    report.until("return document.getElementById('size').value === '21'")
    report.until("return document.getElementById('numbers-at').textContent.includes('21 nodes')")
    assert_shows_the_chosen(report)


def test_every_point_lists_its_trials_with_the_plotted_metric(report):
    assert report.js(UNSELECTABLE) == [54, []]


def test_the_details_belong_to_a_listed_trial(report):
    list_all_trials(report)
    report.js("[...document.querySelectorAll('#numbers [data-rows]')].at(-1).click()")
    [label] = {row["label"] for row in report.js(TABLE)}
    assert text_of(report, "trial-detail").startswith(f"label {label} ")
    assert search(report, "no such trial") == 0
    assert text_of(report, "trial-detail") == ""


def test_the_headline_leads_to_the_violation_which_no_other_trial_shows(report):
    assert text_of(report, "evidence-text") == ""
    report.js("document.querySelector('#evidence-links [data-rows]').click()")
    assert {row["linearizable"] for row in report.js(TABLE)} == {"invalid"}
    report.js("document.querySelector('#evidence-links [data-trial]').click()")
    report.until("return Math.abs(document.getElementById('why').getBoundingClientRect().top) < 2")
    assert report.js("return document.querySelector('#evidence svg').checkVisibility()")
    assert "Why Cassandra" in text_of(report, "evidence-text")
    assert " s]" in text_of(report, "evidence-text")
    choose(report, "trial-pick", "MySQL")
    assert text_of(report, "evidence-text") == ""


def test_the_table_searches_for_each_word_and_sorts_durations_by_length(report):
    list_all_trials(report)
    assert [search(report, it) for it in ("zookeeper 21", " MySQL ", "*")] == [48, 96, 0]
    assert search(report, "zookeeper 21 15") == 3
    report.js("document.querySelectorAll('#trials-table th')[2].click()")
    assert [row["duration"] for row in report.js(TABLE)] == ["5s", "20s", "60s"]


def test_the_tables_print_numbers_as_the_terminal_does(report, results):
    list_all_trials(report)
    search(report, "cassandra 21 60s")
    stored = {(it["label"], it["nodes"], it["duration"], it["seed"]): it for it in results.rows()}
    for shown in report.js(TABLE):
        row = stored[shown["label"], 21, "60s", int(shown["seed"])]
        assert shown["stale_read_fraction_during"] == percent(row["stale_read_fraction_during"])
        assert shown["availability_during"] == percent(row["availability_during"])
        assert shown["convergence_us"] == format_duration(row["convergence_us"])
    head, *_, last = report.js(
        "return [...document.querySelector('#numbers table').rows]"
        ".map(row => [...row.cells].map(cell => cell.textContent))"
    )
    cassandra = dict(zip(head, last))
    assert cassandra["lost writes"] == "0"
    assert int(cassandra["overwritten"]) > 0


@pytest.mark.parametrize("name", ["report", "plot", "over-time"])
def test_every_control_can_be_tapped_and_the_values_can_be_read_on_a_phone(browser, results, name):
    visit(browser, results.path / f"{name}.html", 360)
    browser.js(UNFOLD + "document.querySelector(\"#run a[href='#trials']\")?.click()")
    assert browser.js(MISSED) == []
    assert browser.js("return document.documentElement.scrollWidth") == 360
    assert "100%" in browser.js("return document.querySelector('.values table').innerText")


def test_a_definition_is_on_the_screen_of_a_phone(browser, results):
    visit(browser, results.path / "report.html", 360)
    browser.js("document.querySelector(\"a[href='#def-linearizable']\").click()")
    cells = "[...document.getElementById('def-linearizable').cells]"
    assert browser.js(f"return {cells}.every(it => it.getBoundingClientRect().right <= 360)")


def test_a_zoomed_axis_keeps_ticks(browser, results):
    open_figures(browser, results.path / "plot.html", 1200)
    zoom = (
        "return Plotly.relayout(document.querySelector('.plot'), 'xaxis.range', {}).then(() => 0)"
    )
    ticks = (
        "[...document.querySelectorAll('.plot [class^=x][class$=tick]')].map(it => it.textContent)"
    )
    browser.js(zoom.format([25, 50]))
    browser.until(f"return {ticks}.includes('40')")
    browser.js(zoom.format([0, 62]))
    browser.until(f"return {ticks}.includes('5') && !{ticks}.includes('40')")


def test_a_legend_entry_that_hides_nothing_does_not_turn_grey(browser, results):
    open_figures(browser, results.path / "over-time.html", 1200)
    for name in ("Partition", "Reads"):
        entries = "[...document.querySelectorAll('.legend .traces')]"
        entry = f"{entries}.find(it => it.textContent === {name!r})"
        browser.point(*browser.middle(entry), click=True)
        browser.js("return new Promise(done => setTimeout(done, 400))")  # This is no double click.
    hidden = "document.querySelector('.plot').data.filter(it => it.visible === 'legendonly')"
    assert set(browser.until(f"return {hidden}.length && {hidden}.map(it => it.name)")) == {"Reads"}
