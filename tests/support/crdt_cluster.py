"""Build small CRDT clusters over a fake link, for each data type and kind of replication."""

from typing import Any

import pytest

from capray.policies.crdt.replica import LATTICES, Crdt, CrdtSettings
from capray.replica.testing import FakeLink

S = 1_000_000
by_type = pytest.mark.parametrize("type", list(LATTICES))
by_replication = pytest.mark.parametrize("replication", ["delta", "state"])


def cluster(nodes: int = 3, **settings: Any) -> FakeLink:
    return FakeLink(Crdt, nodes, CrdtSettings(**settings))
