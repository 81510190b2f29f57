"""`capray course`: checks made from wrong answers, the page, and grades."""

from __future__ import annotations

import base64
import os
import shutil
import zlib

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.command_line import call

from capray.browser.course.exercise import OURS, fill_in_answer, folders_in, read_exercise
from capray.browser.course.grading import grade_in_process, read_submission
from capray.browser.packaging import engine_bundle
from capray.errors import InputError
from capray.scenario.toml_format import read_toml

FULL = bool(os.environ.get("CAPRAY_FULL"))
RIGHT = "return self.nodes // 2 + 1"


def link(code, name="majority"):
    packed = base64.urlsafe_b64encode(zlib.compress(code.encode())).decode().rstrip("=")
    return f"https://example.org/class/#do={name}&code={packed}"


@pytest.fixture
def folder(tmp_path):
    """The first exercise, with no wrong answer but the policy as it is."""
    shutil.copytree(OURS / "1-majority", tmp_path / "majority")
    (tmp_path / "majority" / "answers.toml").write_text(f'right = "{RIGHT}"')
    return tmp_path / "majority"


@pytest.mark.parametrize("ours", folders_in(OURS), ids=lambda one: one.name)
def test_only_the_right_answer_survives_the_checks_that_come_along(ours):
    exercise, answers = read_exercise(ours), read_toml(ours / "answers.toml")
    assert len(exercise.checks) == len(list(ours.glob("checks/*.toml")))  # none had to be searched
    for seed in range(3 if FULL else 1):
        right = grade_in_process(
            exercise, fill_in_answer(exercise.code, answers["right"]), seed, 150 * FULL
        )
        assert (right.survived, right.says) == (len(exercise.checks), "")
    assert grade_in_process(exercise, exercise.code, 0, 0).says


def test_a_check_is_made_from_a_wrong_answer_and_kept(folder, monkeypatch, capsys):
    shutil.rmtree(folder / "checks")
    code, out, err = call(monkeypatch, capsys, "course", folder)
    assert code == 0 and "majority: 1 check," in out and "found-1.toml is new" in err
    assert "is written at" in read_toml(folder / "checks" / "found-1.toml")["story"]
    assert call(monkeypatch, capsys, "course", folder)[1:] == (out, "")


@pytest.mark.parametrize(
    ("file", "text", "said"),
    [
        ("answers.toml", 'right = "return 1"', "cut-off.toml, with the right answer: 1 is written"),
        ("answers.toml", 'right = "return ("', "with the right answer: line 39: SyntaxError"),
        ("answers.toml", 'rihgt = ""', "unknown field 'rihgt' is not accepted; it takes right,"),
        ("answers.toml", f'right = "{RIGHT}"\nfaults = ["flood"]', "'flood' is not accepted"),
        ("policy.py", "x = 1", "one hole"),
        ("policy.py", "x = y  # your turn", "policy.py: line 1: NameError"),
        ("checks/a.toml", "steps = [", "a.toml' is not accepted; it takes TOML"),
        ("checks/a.toml", 'steps = "1s jump"', "a.toml, with the right answer: "),
        ("task.md", "", "its title"),
    ],
)
def test_a_mistake_of_the_teacher_is_one_line(folder, monkeypatch, capsys, file, text, said):
    (folder / file).write_text(text)
    code, _, err = call(monkeypatch, capsys, "course", folder, "--out", folder / "site")
    assert code == 2 and said in err and err.count("\n") == 1
    assert not (folder / "site").exists()


def test_a_wrong_answer_that_nothing_breaks_is_refused(folder, monkeypatch):
    monkeypatch.setattr("capray.browser.course.exercise.SCHEDULES", 1)
    (folder / "answers.toml").write_text(f'right = "{RIGHT}"\nwrong = [{{answer = "{RIGHT}"}}]')
    with pytest.raises(InputError, match="wrong answer .* did not break it"):
        read_exercise(folder)


def test_the_page_has_the_task_as_text_and_no_answer(folder, monkeypatch, capsys):
    monkeypatch.setattr(engine_bundle, "engine_files", lambda tell: {"engine.js": b""})
    (folder / "task.md").write_text("# <b>Mine</b>\r\n</script><img>", encoding="utf-8-sig")
    assert call(monkeypatch, capsys, "course", folder, "--out", folder / "site")[0] == 0
    page = (folder / "site" / "index.html").read_text(encoding="utf-8")
    assert "<title>&lt;b&gt;Mine" in page and "<b>Mine" not in page and "<img>" not in page
    assert "# your turn" in page and RIGHT not in page


def test_who_has_learnt_the_checks_by_heart_fails_the_grade(folder, monkeypatch, capsys):
    """The page is left without a check on four machines."""
    (folder / "checks" / "found-1.toml").unlink()
    exercise = read_exercise(folder)
    by_heart = fill_in_answer(exercise.code, "return (self.nodes + 1) // 2")
    assert grade_in_process(exercise, by_heart, 1, 0).says == ""
    (folder / "ann.txt").write_text(link(fill_in_answer(exercise.code, f"print(1); {RIGHT}")))
    (folder / "bob.py").write_text(by_heart)
    monkeypatch.chdir(folder)
    given = ("--grade", "ann.txt", "bob.py", "--seed", 1, "--schedules", 6)
    code, out, err = call(monkeypatch, capsys, "course", ".", *given)
    assert code == 1 and "1 of 2 did not pass" in err
    assert "ann.txt  passed  majority  3 of 3 checks\n" in out
    assert "bob.py   failed  majority  3 of 3 checks  in a schedule that the page does not" in out


@given(st.text(list("ab #&=\n“é😀"), min_size=1), st.integers(1, 8))
def test_a_link_gives_its_code_back_or_is_refused(code, lost):
    whole = link(code)
    assert (
        read_submission(whole)
        == (code, "majority")
        == read_submission(f"<{whole[:50]}\n {whole[50:]}>")
    )
    with pytest.raises(InputError, match="a link that is whole"):
        read_submission(whole[:-lost])
