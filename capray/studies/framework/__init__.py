"""What all studies share: the `Study` type, answers, figures and the page. Start with
`study.py`."""
