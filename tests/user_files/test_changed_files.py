"""Unchanged code counts as unchanged, whichever version of Python computed its stored digest."""

import pytest
from support.git_project import write_files
from support.recordings import OLD_RESULTS

from capray import Results
from capray.user_files.changed_files import find_changed_files
from capray.user_files.user_sources import code_digest

NESTED = 'x = f"é{ a !r:>{ w }} {{b}}" f"""\n ü {f"{c}"}\n"""  # c\ny = rf"\\d{z=}"'


def test_the_digest_of_nested_fstrings_is_that_of_python_3_11():
    assert code_digest(NESTED) == "d9525c7e84469261"


@pytest.mark.parametrize("prefix", "ft")
def test_doubled_braces_change_the_digest(prefix):
    assert code_digest(prefix + '"{{a}}"') != code_digest(prefix + '"{a}"')


def test_a_metric_that_python_3_11_stored_is_unchanged():
    results = Results(OLD_RESULTS / "0.14.0-python-3.11")
    digests = results.manifest()["sources"]
    code = (results.path / "sources/counts.py").read_text()
    assert find_changed_files(results.path, digests, {"counts.py": code}) == []
    edited = code.replace(" - ", " + ")
    assert find_changed_files(results.path, digests, {"counts.py": edited}) == ["counts.py"]


@pytest.mark.parametrize("splits_fstrings", [False, True])
@pytest.mark.parametrize("has_copy", [False, True])
def test_both_forms_of_a_stored_digest_are_accepted(tmp_path, splits_fstrings, has_copy):
    if has_copy:
        write_files(tmp_path, {"sources/a.py": NESTED})
    digests = {"a.py": code_digest(NESTED, splits_fstrings)}
    assert find_changed_files(tmp_path, digests, {"a.py": NESTED}) == []
    assert find_changed_files(tmp_path, digests, {"a.py": NESTED.replace("{c}", "{d}")}) == ["a.py"]


def test_doubling_the_braces_is_a_change(tmp_path):
    write_files(tmp_path, {"sources/a.py": 'f"{a}"'})
    digests = {"a.py": code_digest('f"{a}"')}
    assert find_changed_files(tmp_path, digests, {"a.py": 'f"{{a}}"'}) == ["a.py"]
