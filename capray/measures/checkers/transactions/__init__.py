"""Check histories of transactions for isolation levels from read uncommitted to strict
serializable.

Start with `check_isolation_levels.py`. As in Elle, the checker builds a graph of dependencies
between transactions and looks for cycles. `micro_ops.py` parses the steps of each transaction.
`lists.py` and `registers.py` derive the dependencies of each key, and `anomalies.py` defines the
levels and anomalies. `cycles.py` finds cycles, and `version_order_search.py` searches over the
orders of writes that no read reveals.
"""

from capray.measures.checkers.transactions.anomalies import ALL_LEVELS, LEVELS
from capray.measures.checkers.transactions.check_isolation_levels import Isolation, isolation

__all__ = ["ALL_LEVELS", "LEVELS", "Isolation", "isolation"]
