"""`capray gallery`: pages that a double click opens, and that lead to one another."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from chromium import CHROMIUM, driven
from test_cli import call

from capray.commands import gallery as module
from capray.play import incidents as table

ROOT = Path(__file__).parents[2]
FEW = ("postgres-failover-in-43s", "lock-holder-stands-still")


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The site, with two of the incidents and a small sweep."""
    out = tmp_path_factory.mktemp("gallery") / "site"
    whole = table.incidents()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(table, "incidents", lambda: {name: whole[name] for name in FEW})
        patch.setattr(module, "RESULTS", ("results/not-there", "results/ci-two-nodes"))
        patch.chdir(ROOT)
        module.gallery(out, None, "")
    return out


def test_every_page_is_there_and_asks_nobody(site: Path) -> None:
    there = {path.name for path in site.iterdir()}
    assert there == {"index.html", "lesson.html", "report.html"} | {
        f"{name}.{kind}" for name in FEW for kind in ("html", "svg")
    }
    for page in site.glob("*.html"):
        text = page.read_text(encoding="utf-8")
        assert "default-src 'none'" in text, page.name
        assert not re.search(r"""(src|srcset)=["']?https?:""", text), page.name


@pytest.mark.skipif(CHROMIUM is None, reason="no Chromium on this machine")
def test_a_visitor_clicks_through_from_a_file(site: Path) -> None:
    at = "return location.pathname.split('/').at(-1)"
    with driven() as browser:
        browser.open((site / "index.html").as_uri())
        card = f"document.querySelector('[href=\"{FEW[0]}.html\"]')"
        browser.point(*browser.middle(card))
        browser.until(f"return {card}.querySelector('.bar').style.width !== '0px'")  # it plays
        browser.point(*browser.middle(f"{card}.querySelector('h3')"), click=True)
        browser.until(f"{at} === '{FEW[0]}.html'")
        film = "document.querySelector('iframe')?.contentWindow.page"
        browser.until(f"return {film}")
        browser.js(f"{film}.next()")
        browser.until(f"return {film}.step === 0")
        assert "No: 1 write was lost" in browser.js("return document.body.textContent")
        browser.js("document.querySelector('header a').click()")
        browser.until(f"{at} === 'index.html' && !!document.querySelector('.go')")
        browser.js("document.querySelector('.go').click()")
        browser.until(f"{at} === 'lesson.html' && globalThis.page")
        browser.js("page.go(page.shown.until)")
        browser.js(
            "[...document.querySelectorAll('#after a')].find((a) => a.textContent === 'See it measured').click()"
        )
        browser.until(f"{at} === 'report.html' && document.documentElement?.dataset.ready")
        assert browser.errors() == []


def test_a_full_disk_ends_it_at_the_first_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    first = next(iter(table.incidents()))
    (tmp_path / f"{first}.svg").symlink_to("/dev/full")
    code, _, said = call(monkeypatch, capsys, "gallery", "--out", tmp_path)
    assert code == 2 and f"{first}.svg" in said and said.count("\n") == 1
    assert len(list(tmp_path.glob("*.html"))) < len(table.incidents()) / 2


@pytest.mark.parametrize(
    ("words", "field"),
    [
        (["--out", "README.md"], "out:"),
        (["--out", "x", "--url", "here"], "url:"),
        (["--out", "x", "--results", "docs"], "results:"),
    ],
)
def test_what_cannot_be_written_or_shown_is_refused_in_a_line(
    words: list[str],
    field: str,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.chdir(ROOT)
    code, _, said = call(monkeypatch, capsys, "gallery", *words)
    assert code == 2 and field in said and said.count("\n") == 1
    assert not (ROOT / "x").exists()
