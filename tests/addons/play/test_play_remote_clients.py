"""Stories with people, on the page of `capray play`: who asked whom, what they were told, and who
takes a lock for their own."""

import re
from collections.abc import Iterator
from pathlib import Path
from threading import Thread
from typing import Any

import pytest
from generators.chromium import CHROMIUM, Browser, open_browser

from capray.addons.play.animation.select_compared_policies import build_session_from_file
from capray.addons.play.player_page import render_player_page
from capray.addons.play.server import Server
from capray.commands.support.trials.narrate_story import operations_of
from capray.scenario.stories.story import read_story
from capray.simulation.trial import simulate

pytestmark = pytest.mark.extended

INCIDENTS = Path(__file__).parents[3] / "experiments" / "incidents"
WITH_PEOPLE = [
    file
    for file in sorted(INCIDENTS.glob("*.toml"))
    if re.search(r"^\d\S* +\w+ (locks|writes|reads) ", file.read_text(), re.MULTILINE)
]
S = 1_000_000
needs_chromium = pytest.mark.skipif(CHROMIUM is None, reason="no Chromium on this machine")
# by person: what their box says, and the machine that stands nearest to them
SEEN = """
const ring = document.querySelector('.ring'), middle = (one) => {
  const {x, y, width, height} = one.getBoundingClientRect();
  return [x + width / 2, y + height / 2];
};
return Object.fromEntries([...ring.querySelectorAll('.person')].map((person) => {
  const [x, y] = middle(person), far = (node) => {
    const [a, b] = middle(node.querySelector('circle'));
    return Math.hypot(a - x, b - y);
  };
  const nodes = [...ring.querySelectorAll('.node')].sort((one, other) => far(one) - far(other));
  return [person.querySelector('.called').firstChild.textContent,
    [person.querySelector('.told').textContent, Number(nodes[0].dataset.node)]];
}));
"""


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with open_browser() as one:
        one.size(1400, 900)
        yield one


def opened(browser: Browser, story: Path, folder: Path) -> None:
    """Open a story's page, on which people are at once where they walk to."""
    file = folder / "story.html"
    file.write_text(render_player_page(build_session_from_file(story, [], [], {}).show()))
    browser.open(file.as_uri())
    browser.js("document.head.append(Object.assign(document.createElement('style'), "
               "{textContent: '.person { transition: none }'}))")  # fmt: skip


def test_at_least_nine_incidents_have_remote_clients() -> None:
    assert len(WITH_PEOPLE) >= 9


@needs_chromium
@pytest.mark.parametrize("file", WITH_PEOPLE, ids=lambda file: file.stem)
def test_page_shows_each_clients_server_and_result(
    browser: Browser, tmp_path: Path, file: Path
) -> None:
    """Held beside what the same story leaves when it is run."""
    story = read_story(file)
    record = simulate(story.scenario(), story.seed)
    opened(browser, file, tmp_path)
    for step, operation in operations_of(story, record):
        if operation.complete is None or not step.who:
            continue
        browser.js(f"page.go({operation.complete})")
        told, node = browser.js(SEEN)[step.who]
        if operation.type == "ok":
            right = str(operation.result or "nothing") if step.do == "read" else "ok"
            assert told in (f"✓ {right}", f"⚠ {right}")
        else:
            assert told.startswith("no: ")
        assert node == operation.node
    browser.js("page.go(page.shown.until)")
    assert not browser.errors()


def holding(browser: Browser) -> list[list[str]]:
    """By store, the marks of those who hold a lock."""
    found: Any = browser.js(
        "return [...document.querySelectorAll('.ring')].map((ring) => "
        "[...ring.querySelectorAll('.holds[visibility=visible]')].map((one) => one.textContent))"
    )
    return list(found)


@needs_chromium
def test_page_reports_two_simultaneous_lock_holders(browser: Browser, tmp_path: Path) -> None:
    opened(browser, INCIDENTS / "redis-lock-on-both-sides.toml", tmp_path)
    browser.js(f"page.go({10 * S})")
    assert holding(browser) == [["holds seat"], []]
    browser.js("page.go(page.shown.scenes[1].at + 1000000)")
    why = "return document.querySelectorAll('.doing')[1].textContent"
    assert browser.js(why) == "B: cannot be reached by ann"
    browser.js(f"page.go({16 * S})")
    assert holding(browser) == [["both hold seat"] * 2, []]
    came = browser.js("return document.querySelector('#came').textContent")
    assert came == "Redis: ✓ ok: ann and bob both hold seatetcd: waits …"
    one = "return [...document.querySelectorAll('.figures div:last-child dd')].map((d) => d.textContent)"
    assert browser.js(one) == ["no: two had seat", "yes"]
    browser.js(f"page.go({33 * S})")
    assert holding(browser) == [["both hold seat"] * 2, ["holds seat"]]


@needs_chromium
def test_client_waiting_for_a_lock_is_shown_the_current_holder(
    browser: Browser, tmp_path: Path
) -> None:
    opened(browser, INCIDENTS / "postgres-lock-of-a-client-that-is-gone.toml", tmp_path)
    browser.js(f"page.go({13 * S})")
    assert browser.js("return document.querySelector('.doing').textContent") == (
        "A: has given the lock to ann"
    )
    assert "is unplugged" in browser.js("return document.querySelector('.person').textContent")


def test_lease_keepalives_are_not_shown_as_the_client_changing_servers() -> None:
    """etcd's client renews its lease at one member after the other."""
    shown = build_session_from_file(
        INCIDENTS / "lock-holder-stands-still.toml", ["etcd"], [], {}
    ).show()
    ann, bob = shown.stores[0]["animation"].people
    assert (ann.name, bob.name) == ("ann", "bob")
    assert [at for at, _ in ann.servers_used if at > 6 * S] == []
    assert [lock for _, _, lock in bob.holds] == ["seat"]


@pytest.fixture(scope="module")
def server() -> Iterator[Server]:
    with Server(build_session_from_file(None, ["etcd"], [], {"nodes": 5})) as one:
        thread = Thread(target=one.serve_forever, kwargs={"poll_interval": 0.02})
        thread.start()
        yield one
        one.shutdown()
        thread.join()


def choose(browser: Browser, node: int, text: str, scenes: int) -> None:
    """Open a machine's menu, click what says so, and let a second pass."""
    browser.js(f"page.hands.open({node}, document.querySelector('[data-node=\"{node}\"]'))")
    button = (
        f"[...document.querySelectorAll('#menu button')].find((b) => b.textContent === {text!r})"
    )
    browser.point(*browser.middle(button), click=True)
    browser.until(f"return page.shown.scenes.length === {scenes} && page.running")
    browser.js("page.go(page.at + 1100000)")


@needs_chromium
def test_node_menu_issues_conditional_writes_and_lock_requests(
    browser: Browser, server: Server
) -> None:
    browser.open(server.url)
    choose(browser, 0, "Write", 1)
    choose(browser, 1, "Write if it is", 2)
    choose(browser, 2, "Lock as ann", 3)
    choose(browser, 2, "Lock as bob", 4)
    assert holding(browser) == [["holds door"]]
    choose(browser, 3, "Unlock as ann", 5)
    assert browser.js("return page.shown.scenes.map((scene) => scene.words)") == [
        "write x = ann at A",
        "ann writes x = bob if ann at B",
        "ann locks door",
        "bob locks door",
        "ann unlocks door",
    ]
    held = browser.js("return page.shown.stores[0].animation.people.map(({holds}) => holds.length)")
    assert held == [1, 1] and not browser.errors()


@pytest.mark.parametrize(
    "policies, answers, levels",
    [
        (["zookeeper", "cassandra"], ["cas", "acquire", "release"], []),
        (
            ["etcd"],
            ["cas", "write-for", "acquire", "release", "increment"],
            ["linearizable", "serializable"],
        ),
        (["etcd", "postgres"], ["acquire", "release", "increment"], []),
        (["etcd", "dynamo"], [], []),
    ],
)
def test_node_menu_offers_only_operations_that_every_database_supports(
    policies: list[str], answers: list[str], levels: list[str]
) -> None:
    shown = build_session_from_file(None, policies, [], {}).show()
    assert (shown.answers, shown.levels) == (answers, levels)
