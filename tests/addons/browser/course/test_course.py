"""`capray course`: checks made from wrong answers, the page, and grades."""

import base64
import csv
import json
import os
import shutil
import zlib
from functools import cache

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.command_line import run_cli
from support.course_answers import grade_in_process, read_submission
from support.random_strings import strings

from capray.addons.browser.course.exercise import OURS, fill_in_answer, folders_in, read_exercise
from capray.addons.browser.course.submissions import collect_answers
from capray.addons.browser.packaging import engine_bundle
from capray.errors import InputError, InputWarning
from capray.scenario.toml_format import read_toml

pytestmark = pytest.mark.slow

FULL = bool(os.environ.get("CAPRAY_FULL"))
SEED = 5
RIGHT = "return self.nodes // 2 + 1"
NO_CLAIMS = (OURS / "1-majority" / "policy.py").read_text().replace('"linearizable"', '"is fast"')


built_in = cache(lambda name: read_exercise(OURS / name))


def link(code, name="majority"):
    packed = base64.urlsafe_b64encode(zlib.compress(code.encode())).decode().rstrip("=")
    return f"https://example.org/class/#do={name}&code={packed}"


@pytest.fixture
def folder(tmp_path):
    """The first exercise, with no wrong answer but the policy as it is."""
    shutil.copytree(OURS / "1-majority", tmp_path / "majority")
    (tmp_path / "majority" / "answers.toml").write_text(f'right = "{RIGHT}"')
    return tmp_path / "majority"


def test_an_exercise_that_an_earlier_release_created_keeps_its_faults(folder):
    (folder / "answers.toml").write_text(f'faults = ["cut", "power"]\nright = "{RIGHT}"')
    assert read_exercise(folder).faults == ["partition", "crash-all-hosts"]


@pytest.mark.extended
@pytest.mark.parametrize("ours", folders_in(OURS), ids=lambda one: one.name)
def test_correct_answer_passes_the_bundled_checks_and_the_starter_code_fails(ours):
    exercise, answers = built_in(ours.name), read_toml(ours / "answers.toml")
    assert len(exercise.checks) == len(list(ours.glob("checks/*.toml")))  # none had to be searched
    for seed in range(3 if FULL else 1):
        right = grade_in_process(
            exercise, fill_in_answer(exercise.code, answers["right"]), seed, 150 * FULL
        )
        assert (right.survived, right.says) == (len(exercise.checks), "")
    assert grade_in_process(exercise, exercise.code, 0, 0).says


@pytest.mark.extended
def test_missing_check_is_generated_from_a_wrong_answer_and_saved(folder, monkeypatch, capsys):
    shutil.rmtree(folder / "checks")
    code, out, err = run_cli(monkeypatch, capsys, "course", folder)
    assert code == 0 and "majority: 1 check\n" in out and "found-1.toml, because" in err
    assert "is written at" in read_toml(folder / "checks" / "found-1.toml")["story"]
    assert run_cli(monkeypatch, capsys, "course", folder)[1:] == (out, "")


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("file", "text", "said"),
    [
        ("answers.toml", 'right = "return 1"', "cut-off.toml, with the right answer: The prop"),
        ("answers.toml", 'right = "return ("', "with the right answer: line 39: SyntaxError"),
        ("answers.toml", 'rihgt = ""', "unknown field 'rihgt' is not accepted; it takes right,"),
        ("answers.toml", f'right = "{RIGHT}"\nfaults = ["flood"]', "'flood' is not accepted"),
        ("policy.py", "x = 1", "one hole"),
        ("policy.py", "x = y  # your turn", "policy.py: line 1: NameError"),
        ("policy.py", NO_CLAIMS, "linearizable, sequential, "),
        ("checks/a.toml", "steps = [", "a.toml' is not accepted, because it is not valid TOML"),
        ("checks/a.toml", 'steps = "1s jump"', "a.toml, with the right answer: "),
        ("task.md", "", "its title"),
    ],
)
def test_invalid_exercise_folder_gives_a_one_line_error_and_exit_code_2(
    folder, monkeypatch, capsys, file, text, said
):
    (folder / file).write_text(text)
    code, _, err = run_cli(monkeypatch, capsys, "course", folder, "--out", folder / "site")
    assert code == 2 and said in err and err.count("\n") == 1
    assert not (folder / "site").exists()


@pytest.mark.extended
def test_exercise_is_rejected_if_no_fault_schedule_breaks_its_wrong_answer(folder, monkeypatch):
    monkeypatch.setattr("capray.addons.browser.course.exercise.SCHEDULES", 1)
    monkeypatch.setattr("capray.addons.browser.course.exercise.FURTHER_SCHEDULES", 1)
    (folder / "answers.toml").write_text(f'right = "{RIGHT}"\nwrong = [{{answer = "{RIGHT}"}}]')
    with pytest.raises(InputError, match="wrong answer .* did not break it"):
        read_exercise(folder)


def test_exercise_page_escapes_the_task_text_and_omits_the_solution(folder, monkeypatch, capsys):
    monkeypatch.setattr(engine_bundle, "engine_files", lambda tell: {"engine.js": b""})
    (folder / "task.md").write_text("# <b>Mine</b>\r\n</script><img>", encoding="utf-8-sig")
    assert run_cli(monkeypatch, capsys, "course", folder, "--out", folder / "site")[0] == 0
    page = (folder / "site" / "index.html").read_text(encoding="utf-8")
    assert "<title>&lt;b&gt;Mine" in page and "<b>Mine" not in page and "<img>" not in page
    assert "# your turn" in page and RIGHT not in page


ANSWER = "self.send(src, Answer(ask.id, None))"
TIMER = "self.later(250_000, self.send, src, Answer(ask.id, None))"


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("name", "answer", "schedules", "reason"),
    [
        ("1-majority", "return min(self.nodes, 4)", 2, "should return ok"),
        ("2-lease", "return self.elapsed + PATIENCE * 3 // 4", 4, "Messages take"),
        ("3-too-soon", f"self.persist(ask)\nif self.writes < 5: {ANSWER}", 2, "should return ok"),
        ("3-too-soon", f"{TIMER}\nself.persist(ask)", 8, "Disks take"),
    ],
)
def test_hidden_checks_alone_fail_wrong_answers(name, answer, schedules, reason):
    exercise = msgspec.structs.replace(built_in(name), checks=[])
    says = grade_in_process(exercise, fill_in_answer(exercise.code, answer), SEED, schedules).says
    assert says.startswith("The hidden check") and reason in says


def test_a_right_answer_with_a_safety_margin_passes():
    exercise = built_in("2-lease")
    careful = fill_in_answer(exercise.code, "return asked + PATIENCE - 50_000")
    assert grade_in_process(exercise, careful, SEED, 100 if FULL else 4).says == ""


def test_a_check_is_generated_against_an_answer_that_only_rejects_requests(folder, monkeypatch):
    monkeypatch.setattr("capray.addons.browser.course.exercise.SCHEDULES", 1)
    monkeypatch.setattr("capray.addons.browser.course.exercise.FURTHER_SCHEDULES", 1)
    for check in folder.glob("checks/served-*"):
        check.unlink()
    (folder / "answers.toml").write_text(f'right = "{RIGHT}"\nwrong = [{{answer = "return 3"}}]')
    assert "expect ok" in read_exercise(folder).checks[-1]


@pytest.mark.skipif(not FULL, reason="several searches: with CAPRAY_FULL=1")
def test_check_generation_tries_other_fault_kinds_if_a_wrong_answer_survives(tmp_path, monkeypatch):
    monkeypatch.setattr("capray.addons.browser.course.exercise.SCHEDULES", 1)
    monkeypatch.setattr("capray.addons.browser.course.exercise.FURTHER_SCHEDULES", 8)
    shutil.copytree(OURS / "3-too-soon", tmp_path / "own", ignore=shutil.ignore_patterns("*.toml"))
    policy = tmp_path / "own" / "policy.py"
    policy.write_text(policy.read_text().replace("self.persist(ask)  # your", "pass  # your"))
    right = f"self.persist(ask); {ANSWER}"
    (tmp_path / "own" / "answers.toml").write_text(f'right = "{right}"')
    with pytest.warns(InputWarning, match='only under the fault "crash"'):
        assert "crash" in read_exercise(tmp_path / "own").checks[0]


@pytest.mark.extended
def test_folder_of_submissions_is_graded_into_json_and_csv(folder, tmp_path, monkeypatch, capsys):
    """The page has no check on four nodes here, so only a hidden schedule fails `=bob.py`."""
    (folder / "checks" / "found-1.toml").unlink()
    code = (folder / "policy.py").read_text()
    noisy = fill_in_answer(code, f"print(1); {RIGHT}") + "import atexit; atexit.register(print, 2)"
    answers = tmp_path / "answers"
    (answers / "late").mkdir(parents=True)
    (answers / "late" / "ann.txt").write_text(link(noisy) + "&name=%3DSUM(A1)%1B")
    (answers / "=bob.py").write_text(fill_in_answer(code, "return (self.nodes + 1) // 2"))
    (answers / "scan.pdf").write_bytes(b"%PDF-1.7\n\0\xff")
    (answers / ".hidden").write_text("")
    (answers / "grades.csv").write_text("from the last run")
    monkeypatch.chdir(answers)
    given = ("--grade", ".", "--seed", 1, "--schedules", 12, "--json", "--csv", "grades.csv")
    status, out, err = run_cli(monkeypatch, capsys, "course", folder, *given, "--no-sandbox")
    assert status == 1 and "2 of 3 answers did not pass" in err
    rows = [json.loads(line) for line in out.splitlines()]
    assert [(row["submission"], row["passed"], row["checks_passed"]) for row in rows] == [
        ("=bob.py", False, 4),
        ("late/ann.txt", True, 4),
        ("scan.pdf", False, 0),
    ]
    with open("grades.csv", newline="") as file:
        bob, ann, _ = csv.DictReader(file)
    assert list(bob) == list(rows[0])
    assert (bob["submission"], ann["student"]) == ("'=bob.py", "'=SUM(A1)\x1b")


def test_unusable_submission_is_graded_as_failed_with_a_reason(folder, monkeypatch, capsys):
    given = ("--grade", link("x = 1", "other") + "&name=Eve%1B", "https://example.org/#do=majority")
    status, out, _ = run_cli(monkeypatch, capsys, "course", folder, *given)
    assert status == 1 and "link 1 (Eve )  failed\n  The link is for the exercise 'other'" in out
    assert "failed\n  The link contains no code" in out


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (["--grade", "missing.py"], "grade: 'missing.py' is not accepted"),
        (["--grade", "empty"], "at least one answer"),
        (["--csv", "grades.csv"], "needs --grade"),
        (["--grade", "empty", "--csv", "missing/grades.csv"], "csv: 'missing/grades.csv'"),
    ],
)
def test_a_wrong_path_is_refused_before_grading(folder, monkeypatch, capsys, words, said):
    monkeypatch.setattr("capray.commands.course._read", lambda _: [])
    monkeypatch.chdir(folder)
    (folder / "empty").mkdir()
    status, out, err = run_cli(monkeypatch, capsys, "course", ".", *words)
    assert (status, out) == (2, "") and said in err


@pytest.mark.parametrize(
    "mail",
    [
        "{link}\n\nRegards, Cleo\nhttps://example.org/~cleo",
        "Dear teacher,\nplease see {link}. Thank you!",
        "Forwarded:\n> {start}\n> {end}\n>\n> Cleo",
        "<{link}>\n\n> Solve https://example.org/class/#do=lease by Monday.",
    ],
)
def test_submission_link_is_extracted_from_an_email(tmp_path, mail):
    whole = link("until = 7", "lease")
    (tmp_path / "mail.txt").write_text(mail.format(link=whole, start=whole[:48], end=whole[48:]))
    assert read_submission(str(tmp_path / "mail.txt")) == ("until = 7", "lease")


def test_each_answer_is_matched_to_its_exercise(tmp_path):
    exercises = [built_in(ours.name) for ours in folders_in(OURS)]
    (tmp_path / "a.py").write_text(f"# {link('x')}\n{exercises[2].code}\nclass Extra: pass")
    (tmp_path / "b.txt").write_text(f"{link('x', 'lease')}\n{link('y', 'majority')}")
    (tmp_path / "c.txt").write_text("return asked")
    answers = collect_answers(exercises, [str(tmp_path)])
    names = [answer.exercise and answer.exercise.name for answer in answers]
    assert names == ["too-soon", "lease", "majority", None]
    assert "must be the whole file" in answers[-1].problem


@given(strings("ab #&=\n“é😀", min_size=1), st.integers(1, 8))
def test_submission_link_round_trips_its_code_and_a_truncated_link_is_rejected(code, lost):
    whole = link(code)
    assert (
        read_submission(whole)
        == (code, "majority")
        == read_submission(f"<{whole[:50]}\n {whole[50:]}>")
    )
    with pytest.raises(InputError, match="a link that is whole"):
        read_submission(whole[:-lost])
