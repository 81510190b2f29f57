"""The first version's functions still describe and print a comparison."""

from importlib import import_module

from support.curve_rows import trials

from capray.sweep.comparison.point_differences import compare_rows


def test_the_old_functions_print_both_values(capsys):
    prose = import_module("capray.report.told_comparison")
    rows = [trials("store", 3, 4, availability_during=value) for value in (1, 0.5)]
    table = compare_rows(*rows, list(prose.TOLD))
    told = prose.tell(rows, ({}, {}), ("old", "new"), table)
    import_module("capray.commands.versus").print_versus(told=told)
    assert "100%  50%" in capsys.readouterr().out
    import_module("capray.compare").print_differences(table, False)
    assert "-0.5" in capsys.readouterr().out
