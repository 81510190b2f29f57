"""In Chromium, the pages of the quick start show what their controls select."""

import re
import shutil
import subprocess
import sys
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

CLOSER = "document.getElementById('closer')"
SHOWN = """const parts = ['numbers-at', 'over-time', 'chosen-metric', 'strips', 'evidence-text', 'matching',
  'trials-table', 'trial-detail'];
const {top, bottom} = document.querySelector('.target').getBoundingClientRect();
return {
  address: location.href,
  texts: Object.fromEntries(parts.map(id => [id, document.getElementById(id)?.textContent])),
  controls: [...document.querySelectorAll('select, input')].map(it => it.value),
  isInView: top < bottom && bottom > 0 && top < innerHeight,
}"""


@pytest.fixture(scope="module")
def results(tmp_path_factory):
    directory = shutil.copytree(QUICK_START, tmp_path_factory.mktemp("pages") / "quick-start")
    capray.write_report(directory)
    capray.plot_curves(directory, directory / "plot.html")
    capray.plot_over_time(directory, directory / "over-time.html")
    other = QUICK_START.with_name("ci-cap-tradeoff")
    command = ["compare", directory, other, "--out", directory / "compared.html"]
    subprocess.run([sys.executable, "-m", "capray", *command], capture_output=True, check=False)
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
    browser.js("document.querySelector(\"#run a[data-link='#trials']\").click()")
    browser.js("document.getElementById('reset').click()")


def search(browser, text):
    browser.js(f"const box = document.getElementById('find'); box.value = {text!r}; box.oninput()")
    return int(text_of(browser, "matching").split()[0])


def assert_shows_the_chosen(browser):
    assert "of 21 nodes partitioned for 20 s" in text_of(browser, "numbers-at")
    assert "on 21 nodes" in text_of(browser, "over-time")
    assert text_of(browser, "strips").startswith("Cassandra")
    assert "Leader changes" in text_of(browser, "chosen-metric")
    assert {row["nodes"] for row in browser.js(TABLE)} == {"21"}
    assert "nodes 21" in text_of(browser, "trial-detail")


def test_the_content_follows_each_menu_also_after_going_back(report, results):
    report.js(UNFOLD.replace("'details'", "'#numbers > details, #further > details'"))
    menus = {"length": "20 s", "size": "21", "time-size": "21", "trial": "Cassandra"}
    for name, text in (menus | {"metric": "Leader changes"}).items():
        choose(report, name, text)
    list_all_trials(report)
    search(report, "21")
    assert_shows_the_chosen(report)
    report.js("window.isOld = true")
    report.open((results.path / "lesson.html").as_uri())
    report.js("history.back()")
    report.until("return document.getElementById('size') && document.readyState === 'complete'")
    assert not report.js("return window.isOld")
    report.until("return document.getElementById('size').value === '21'")
    report.until("return document.getElementById('numbers-at').textContent.includes('21 nodes')")
    assert_shows_the_chosen(report)


def shown(browser):
    """Return the address and everything that depends on it, once the page is complete."""
    browser.until("return document.documentElement.dataset.ready")
    browser.until(f"return !{CLOSER}?.open || {CLOSER}.querySelector('#timeline .main-svg')")
    return browser.js(SHOWN)


def reload(browser):
    browser.js("window.isOld = true; location.reload()")
    browser.until("return !window.isOld")


def assert_the_address_gives(browser, expected):
    """Assert that a reload and a new tab show `expected`."""
    reload(browser)
    assert shown(browser) == expected
    browser.open("about:blank")
    browser.open(expected["address"])
    assert shown(browser) == expected


def test_every_link_shows_the_same_by_a_click_after_a_reload_and_in_a_new_tab(report):
    choose(report, "size", "21")
    links = "[...document.querySelectorAll('a[data-link]')]"
    targets = report.js(f"return [...new Set({links}.map(it => it.dataset.link))]")
    assert {it.split("&")[0] for it in targets} >= {"#trials", "#why", "#def-linearizable"}
    contents = set()
    for target in targets:
        # The plots of a fold that stays open would be drawn again after every reload.
        report.js(f"{CLOSER}.open = false; return new Promise(done => setTimeout(done, 0))")
        report.until("return !location.hash.includes('closer')")
        link = f"{links}.find(it => it.dataset.link === {target!r})"
        promised = report.js(f"const {{href}} = {link}; {link}.click(); return href")
        clicked = shown(report)
        assert clicked["address"] == promised
        assert clicked["isInView"], target
        assert "of 21 nodes" in clicked["texts"]["numbers-at"]
        assert_the_address_gives(report, clicked)
        contents.add(str(clicked["texts"]))
    assert len(contents) >= sum("&" in it for it in targets) - 1


@pytest.mark.parametrize("name", ["report", "compared"])
def test_the_table_is_in_the_address_and_back_returns_from_a_point(browser, results, name):
    visit(browser, results.path / f"{name}.html")
    point = "document.querySelector('#curves .desk [data-rows]')"
    browser.point(*browser.middle(point), click=True)
    browser.until("return location.hash.startsWith('#trials&')")
    listed = shown(browser)
    assert_the_address_gives(browser, listed)
    browser.js("document.getElementById('reset').click(); document.getElementById('after').click()")
    browser.js("document.querySelectorAll('#trials-table th')[4].click()")
    assert ", page 1 of" in text_of(browser, "matching")
    browser.js("document.getElementById('after').click()")
    browser.js("document.querySelector('#trials-table tbody tr:nth-child(3)').click()")
    command = "document.getElementById('replay-command').getBoundingClientRect()"
    assert browser.js(f"return {command}.bottom <= innerHeight")
    assert_the_address_gives(browser, shown(browser) | {"isInView": True})
    visit(browser, results.path / f"{name}.html")
    browser.point(*browser.middle(point), click=True)
    browser.until("return location.hash")
    browser.js("history.back()")
    browser.until(f"return !location.hash && {point}.getBoundingClientRect().top > 0")
    assert ", page 1 of" in text_of(browser, "matching")
    assert text_of(browser, "matching") != listed["texts"]["matching"]
    assert browser.errors() == []


def test_an_address_with_unknown_values_shows_the_defaults(browser, results):
    browser.open("about:blank")
    odd = "#trials&size=7&trial=x&metric=%&label=<b>&page=-3&row=no&sort=x&columns=constructor"
    browser.open((results.path / "report.html").as_uri() + odd)
    assert shown(browser)["texts"]["matching"].startswith("288 of 288 trials, page 1 of")
    assert browser.errors() == []


def test_a_table_keeps_the_names_of_its_rows_on_a_phone(browser, results):
    visit(browser, results.path / "report.html", 390)
    browser.js(
        UNFOLD + "for (const box of document.querySelectorAll('.scroll')) box.scrollLeft = 999"
    )
    assert browser.js("return document.querySelector('#points .scroll').scrollLeft") > 0
    names = "#points tbody :is(th > span, .place), #numbers td:first-child"
    lefts = f"[...document.querySelectorAll({names!r})].map(it => it.getBoundingClientRect().left)"
    assert min(browser.js(f"return {lefts}")) >= 0


def test_the_tooltip_of_overlapping_markers_has_the_value_of_each(results):
    traces = capray.plot_curves(results.path).to_plotly(as_drawn=True).data
    tooltips = [text for it in traces if it.name == "3 nodes" for text in it.hovertext or ()]
    shared = [text for text in tooltips if "<b>21 nodes</b>: " in text]
    assert 20 < len(shared) < len(tooltips)


def test_every_point_lists_its_trials_with_the_plotted_metric(report):
    assert report.js(UNSELECTABLE) == [72, []]


def test_the_details_belong_to_a_listed_trial(report):
    list_all_trials(report)
    report.js("[...document.querySelectorAll('#numbers td a')].at(-1).click()")
    [label] = {row["label"] for row in report.js(TABLE)}
    assert text_of(report, "trial-detail").startswith(f"{label} · ")
    assert search(report, "no such trial") == 0
    assert text_of(report, "trial-detail") == ""


def test_the_headline_leads_to_the_violation_which_no_other_trial_shows(report):
    assert text_of(report, "evidence-text") == ""
    report.js("document.querySelector('#evidence-links a').click()")
    assert {row["linearizable"] for row in report.js(TABLE)} == {"not linearizable"}
    report.js("document.querySelector('#evidence-links a + a').click()")
    report.until("return Math.abs(document.getElementById('why').getBoundingClientRect().top) < 2")
    assert report.js("return document.querySelector('#evidence svg').checkVisibility()")
    assert "Why Cassandra" in text_of(report, "evidence-text")
    assert " s]" in text_of(report, "evidence-text")
    assert not re.search(r"\d{7}", text_of(report, "evidence-text"))
    choose(report, "trial", "MySQL")
    assert text_of(report, "evidence-text") == ""


def test_the_table_searches_for_each_word_and_sorts_durations_by_length(report):
    list_all_trials(report)
    assert [search(report, it) for it in ("zookeeper 21", " MySQL ", "*")] == [48, 96, 0]
    verdicts = [search(report, it) for it in ("invalid", "valid")]
    assert 0 < verdicts[0] == 288 - verdicts[1]
    assert search(report, "zookeeper 21 15") == 3
    report.js("document.querySelectorAll('#trials-table th')[2].click()")
    assert [row["duration"] for row in report.js(TABLE)] == ["5s", "20s", "60s"]


def test_the_search_knows_the_displayed_names_and_verdicts(report):
    list_all_trials(report)
    assert [search(report, it) for it in ("semisync", "voters")] == [96, 96]
    assert all("voters" in row["label"] for row in report.js(TABLE))
    invalid = search(report, "invalid")
    assert search(report, "Not  linearizable") == invalid
    assert search(report, "linearizable") == 288 - invalid


def test_open_folds_survive_a_choice_a_reload_and_going_back(report):
    are_open = "return [...document.querySelectorAll('details[open] > summary')].map(it => it.textContent.split(' ').slice(0, 2).join(' '))"
    for fold in ("#numbers > details", "#numbers-at > details"):
        report.js(f"document.querySelector('{fold} > summary').click()")
    report.until("return location.hash.includes('numbers-at')")
    choose(report, "length", "20 s")
    opened = report.js(are_open)
    assert len(opened) == 2
    link = "document.querySelector(\"#run a[data-link='#trials']\")"
    report.point(*report.middle(link), click=True)
    report.until("return location.hash.startsWith('#trials')")
    report.js("history.back()")
    report.until("return !location.hash.startsWith('#trials')")
    assert report.js(are_open) == opened
    report.until(f"const {{top}} = {link}.getBoundingClientRect(); return 0 < top && top < 900")
    report.js(f"{link}.click()")
    reload(report)
    shown(report)
    assert report.js(are_open) == [*opened, "All trials"]
    report.js("document.querySelector('#trials summary').click()")
    report.until("return !location.hash.startsWith('#trials')")
    reload(report)
    report.until("return document.documentElement.dataset.ready")
    assert report.js(are_open) == opened


def test_a_downloaded_picture_is_named_after_its_page_and_selection(browser, results):
    open_figures(browser, results.path / "over-time.html", 1200)
    choose(browser, "time-size", "21")
    button = "document.querySelector('.modebar-btn[data-title^=Download]')"
    browser.until(f"return {button}")
    name, texts = browser.js(f"""return new Promise(done => {{
      const texts = [];
      CanvasRenderingContext2D.prototype.fillText = text => texts.push(text);
      HTMLAnchorElement.prototype.click = function () {{ done([this.download, texts]); }};
      {button}.click();
    }})""")
    assert name == "over-time-21-nodes.png"
    assert texts[0] == f"{text_of(browser, 'heading')}: 21 nodes"
    caption = browser.js("return document.querySelector('figcaption').textContent")
    assert " ".join(texts[1:]).split() == caption.split()


def test_compare_writes_the_same_page_for_both_options(results, tmp_path):
    other, page = QUICK_START.with_name("ci-cap-tradeoff"), tmp_path / "figure.html"
    command = ["compare", results.path, other, "--figure", page]
    subprocess.run([sys.executable, "-m", "capray", *command], capture_output=True, check=False)
    assert page.read_bytes() == (results.path / "compared.html").read_bytes()


def test_the_tables_print_numbers_as_the_terminal_does(report, results):
    list_all_trials(report)
    search(report, "cassandra 21 60s")
    rows = [it for it in results.rows() if it["policy"] == "cassandra"]
    stored = {(it["nodes"], it["duration"], it["seed"]): it for it in rows}
    for shown in report.js(TABLE):
        row = stored[21, "60s", int(shown["seed"])]
        assert shown["stale_read_fraction_during"] == percent(row["stale_read_fraction_during"])
        assert shown["availability_during"] == percent(row["availability_during"])
        assert shown["convergence_us"] == format_duration(row["convergence_us"])
    head, *_, last = report.js(
        "return [...document.querySelector('#numbers table').rows]"
        ".map(row => [...row.cells].map(cell => cell.textContent))"
    )
    cassandra = dict(zip(head, last))
    assert cassandra["lost writes"] == "0"
    assert re.fullmatch(r"\d+\[[\d.]+, [\d.]+\]", cassandra["overwritten writes"])


@pytest.mark.parametrize("name", ["report", "plot", "over-time"])
def test_every_control_can_be_tapped_and_the_values_can_be_read_on_a_phone(browser, results, name):
    visit(browser, results.path / f"{name}.html", 360)
    browser.js(UNFOLD + "document.querySelector(\"#run a[data-link='#trials']\")?.click()")
    assert browser.js(MISSED) == []
    assert browser.js("return document.documentElement.scrollWidth") == 360
    assert "100%" in browser.js("return document.querySelector('.values table').innerText")


def test_a_definition_is_on_the_screen_of_a_phone(browser, results):
    visit(browser, results.path / "report.html", 360)
    browser.js("document.querySelector(\"a[data-link='#def-linearizable']\").click()")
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
