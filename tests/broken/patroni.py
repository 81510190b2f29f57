"""The `patroni` policy, broken on purpose: Patroni's documentation, "Replication modes", and its
source."""

from capray.policies.common.generator_threads import Thread
from capray.policies.patroni.agent import Agent
from capray.policies.patroni.replica import Patroni
from capray.policies.patroni.synchronous import SynchronousMode


class AgentThatPutsAnyway(Agent):
    """Holds the leader key whoever has it by now."""

    compares = False  # type: ignore[assignment]


class PutsWithoutComparing(Patroni):
    """An old primary takes the key back at heal. Violates the comparison in 4.1.5's _update_leader
    (etcd3.py): all that the new primary acknowledged is lost."""

    AGENT = AgentThatPutsAnyway


class AnyStandby(SynchronousMode):
    """Lets every standby race."""

    def may_race(self, node: int) -> bool:
        return True


class AgentOfAnyStandby(Agent):
    SYNCHRONOUS = AnyStandby


class PromotesAnyStandby(Patroni):
    """A standby is promoted that is not the synchronous one. Violates "a standby will only be promoted
    if it is certain that the standby contains all transactions that may have returned a successful
    commit status to client"."""

    AGENT = AgentOfAnyStandby


class KeyBeforeName(SynchronousMode):
    """Says in the store who is synchronous, and not to PostgreSQL."""

    def process(self) -> Thread[None]:
        yield from super().process()
        self.instance.senders.require(None)


class AgentThatForgetsTheName(Agent):
    SYNCHRONOUS = KeyBeforeName


class WaitsForNobody(Patroni):
    """synchronous_standby_names stays empty. Violates process_sync_replication's order, "first set in
    postgresql.conf and then in DCS": a cut-off primary acknowledges what nobody else has."""

    AGENT = AgentThatForgetsTheName
