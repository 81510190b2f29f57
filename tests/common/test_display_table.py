"""The table value and its two renderers."""

from rich.text import Text

from capray.common.display_table import DisplayTable, TableCell


def test_columns_follow_their_alignment_gaps_and_least_widths():
    rows = [("a", "1", "x"), ("long", "100"), ()]
    table = DisplayTable(rows, [("", "n", "note")], align="<><", gaps=(2, 1), min_widths=(5,))
    assert table.text_lines() == ["          n  note", "  a       1  x", "  long  100", ""]


def test_an_empty_table_has_no_lines():
    assert DisplayTable([]).text_lines() == []


def test_styled_lines_have_the_plain_text_and_style_only_their_cells():
    dots = Text("..").append("x", "red")
    table = DisplayTable([(TableCell("..x", styled=dots), TableCell("7", "bold"))], [("dots", "n")])
    head, row = table.styled_lines("dim")
    assert [head.plain, row.plain] == table.text_lines()
    assert head.style == "dim"
    styles = [(row.plain[start:end], style) for start, end, style in row.spans if style]
    assert styles == [("x", "red"), ("7", "bold")]


def test_html_escapes_text_and_attributes_but_keeps_markup():
    cells = ["<b>", TableCell(html="<i>1</i>", attributes={"title": "\"><'"})]
    assert DisplayTable([cells], [("a&b", "n")], "<>").html("wide", [{"id": "top"}], False) == (
        "<table class=wide><thead><tr><th>a&amp;b</th><th class=n>n</th></tr></thead><tbody>"
        "<tr id=top><td>&lt;b&gt;</td><td class=n title='&quot;&gt;&lt;&#x27;'><i>1</i></td></tr>"
        "</tbody></table>"
    )
