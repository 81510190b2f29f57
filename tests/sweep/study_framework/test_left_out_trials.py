"""Every form of a study's answer says how many trials its mean leaves out."""

from capray.sweep.study_framework.measured_vs_published import (
    answer_from,
    answers_table,
    as_csv,
    print_answers,
)


def test_every_output_format_counts_the_trials_without_a_value(capsys):
    answers = [answer_from("failover_s", [4, None, None]), answer_from("lost", [1, 2, 3])]
    print_answers(answers, (), as_json=False)
    text = capsys.readouterr().out
    print_answers(answers, ("measure", "simulated"), as_json=True)
    for table in (text, capsys.readouterr().out, as_csv(answers), answers_table(answers)):
        assert table.count("of 3 trials") == table.count("2 of 3 trials had no value") == 1
