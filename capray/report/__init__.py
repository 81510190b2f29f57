"""Turn the results of trials into sentences, figures and HTML reports that open offline.

Start with `pages/sweep_page.py`, which assembles the report of a sweep. The modules in this folder
compute the numbers, `prose/` describes the numbers in sentences, and `figures/` draws them.
"""
