"""Histories of transactions, from read uncommitted to strict serializable.

micro_ops.py reads the steps; lists.py and registers.py say what each key shows (anomalies.py);
cycles.py finds what no order allows, version_order_search.py tries the orders of writes that nobody
saw; check_isolation_levels.py judges.
"""

from capray.checkers.transactions.anomalies import ALL_LEVELS, LEVELS
from capray.checkers.transactions.check_isolation_levels import Isolation, isolation

__all__ = ["ALL_LEVELS", "LEVELS", "Isolation", "isolation"]
