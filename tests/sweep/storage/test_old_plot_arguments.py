"""The arguments that `plot_curves` stored up to version 0.14.0 still describe their figure."""

from capray.reports.export.plot_arguments import ARGUMENTS_FILE, load_plot_arguments


def test_the_stored_names_of_metrics_are_read(tmp_path):
    (tmp_path / ARGUMENTS_FILE).write_text('{"metrics": ["gap_read_us", "newcomer_wait"]}')
    assert load_plot_arguments(tmp_path).metrics == ["read_outage_us", "newcomer_wait"]
