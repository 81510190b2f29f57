"""Renamed definitions of studies, benchmarks, the search and `capray choose`."""

RENAMED: dict[str, dict[str, str]] = {
    "capray.benchmarks.checkers": {"checker_figures": "bench"},
    "capray.studies.ladder.study": {"kept": "promises_kept", "page_of": "page"},
    "capray.studies.pacelc.study": {"page_of": "page"},
    "capray.studies.pacelc.trials": {"answer_rows": "answers"},
    "capray.studies.partial_partitions": {"page_of": "page"},
    "capray.studies.raft_elections": {"answer_rows": "answers", "page_of": "page"},
    "capray.studies.real_servers": {"page_of": "page"},
}
