"""The manual gives the stored name of every metric that has one."""

import re

from generators.doc_pages import DOCS

from capray.common.stored_names import METRICS


def test_the_table_has_every_stored_name():
    page = (DOCS / "reference/stored-results.md").read_text(encoding="utf-8")
    table = page.partition("| Metric | Name in format 1 |")[2].partition("\n\n")[0]
    assert {stored: name for name, stored in re.findall(r"`(\w+)` \| `(\w+)`", table)} == METRICS
