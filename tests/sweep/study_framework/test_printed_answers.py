"""The terminal shows one screen of a study's answers, and names the origin of expected values."""

import json

import pytest

from capray import Answer, InputError, answer_from
from capray.sweep.study_framework.measured_vs_published import (
    answers_table,
    as_csv,
    describe_agreement,
    print_answers,
    tabulate_answers,
)

MANY = [
    Answer(
        measure="served", simulated=1e7, published=3, within=i < 101, place="long " * 20 + f"#{i}"
    )
    for i in range(104)
]
TABLE = tabulate_answers(MANY, {"served": "requests that were served"})


@pytest.mark.parametrize("table", [(), TABLE], ids=["list", "table"])
def test_the_text_fits_one_screen_and_says_what_it_omits(table, capsys):
    print_answers(MANY, (), False, table=table)
    lines = capsys.readouterr().out.splitlines()
    assert len(lines) <= 24
    assert max(map(len, lines)) <= 80
    assert "of 104 rows. --all lists all 104 results, including 3 outside" in " ".join(lines)
    assert "e+07" not in " ".join(lines)


def test_a_list_that_does_not_fit_begins_with_the_differences(capsys):
    print_answers(MANY, (), False)
    assert capsys.readouterr().out.count("DIFFERS from expected: 3") == 3


def test_all_json_and_csv_omit_nothing(capsys):
    print_answers(MANY, (), False, show_all=True, table=TABLE)
    assert capsys.readouterr().out.count("#") == 2 * 104
    print_answers(MANY, ("within",), True, table=TABLE)
    lines = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert lines == [{"within": answer.within} for answer in MANY]
    assert len(as_csv(MANY).splitlines()) == 105


@pytest.mark.parametrize(
    ("origin", "word"),
    [
        ("publication", "published"),
        ("formula", "formula"),
        ("real servers", "real servers"),
        ("", "expected"),
    ],
)
def test_only_a_value_from_a_publication_is_called_published(origin, word, capsys):
    answers = [answer_from("lost", [4], published=4, accepted=(3, 5), expected_from=origin)]
    print_answers(answers, (), False)
    for text in (capsys.readouterr().out, answers_table(answers), describe_agreement(answers)):
        assert word in text
        assert ("published" in text) == (origin == "publication")
    assert answers[0].as_json().get("expected_from", "") == origin


def test_an_unknown_origin_is_rejected():
    with pytest.raises(InputError, match="publication, formula, real servers"):
        answer_from("lost", [4], published=4, expected_from="paper")
