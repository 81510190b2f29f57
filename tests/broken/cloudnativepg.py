"""The `cloudnativepg` policy, broken on purpose: CloudNativePG 1.30 manual, Automated failover."""

from typing import Any

from capray.policies.cloudnativepg.replica import CloudNativePg


class IgnoresTheQuorum(CloudNativePg):
    """The operator fails over whatever standbys it reaches. Violates R + W > N (Failover Quorum)."""

    def __init__(self, *given: Any) -> None:
        super().__init__(*given)
        if self.plane:
            self.plane.operator.has_quorum = lambda statuses: True  # type: ignore[method-assign]


class ListsNoStandby(CloudNativePg):
    """synchronous_standby_names stays empty. Violates `dataDurability: required`, with which a
    commit waits for `number` standbys."""

    def __init__(self, *given: Any) -> None:
        super().__init__(*given)
        self.manager._wanted_names = lambda: None  # type: ignore[method-assign]


class SkipsTheRewind(CloudNativePg):
    """A former primary starts as a standby with its own branch. Violates the rule that it runs
    pg_rewind first (verifyPgDataCoherenceForPrimary)."""

    def __init__(self, *given: Any) -> None:
        super().__init__(*given)
        self.server.copy_branch = lambda *wal: None  # type: ignore[method-assign]
