"""The sentences below an experiment's own answer count every kind of anomaly."""

from capray.summaries.captions.answer_caveats import describe_answer_caveats

CLEAN = {"label": "clean", "nodes": 3, "lost_writes": 0, "linearizable": "valid"}


def describe(*changes):
    return describe_answer_caveats([CLEAN | change for change in changes], {})


def test_clean_trials_need_no_sentence():
    assert describe({}, {}) == ""


def test_many_configurations_with_one_anomaly_do_not_hide_a_rare_one():
    lossy = [{"label": f"Redis, {number}", "lost_writes": 2} for number in range(6)]
    assert describe({}, *lossy, {"label": "bank", "money_lost": 5}) == (
        'In 6 of 6 trials of "Redis, 0" and 5 other configurations, the database lost acknowledged '
        'writes. In the only trial of "bank", the database created or destroyed money.'
    )


def test_a_count_covers_only_the_trials_of_the_named_configurations():
    text = describe({}, {}, {"label": "lossy"}, {"label": "lossy", "lost_writes": 1})
    assert text.startswith('In 1 of 2 trials of "lossy", ')


def test_an_unknown_loss_makes_the_count_a_lower_bound():
    assert describe({"lost_writes": 1}, {"lost_writes": None}).startswith("In at least 1 of 2 ")


def test_a_cluster_that_never_worked_is_named():
    assert describe({"never_worked_write": True}).startswith("No write succeeded")
