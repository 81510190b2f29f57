"""The keys of ZooKeeper that the policy does not model, but whose values can worsen a fault."""

from capray.addons.configs.cluster import Affects, Draft
from capray.addons.configs.harm import Harm, within
from capray.addons.configs.values import parse_boolean


def _has_observers(draft: Draft) -> bool:
    voters = str(draft.setting("voters", 0))
    return voters not in ("0", str(draft.nodes)) or "observers" in draft.not_modelled


def _is_ensemble(draft: Draft) -> bool:
    return draft.nodes > 1


def _waits_for_closing_sockets(draft: Draft) -> bool:
    keys = ("leader.closeSocketAsync", "learner.closeSocketAsync")
    return _is_ensemble(draft) and not all(parse_boolean(draft.value(key)) for key in keys)


HARMS = {
    "observer.reconnectDelayMs": Harm(
        "makes an observer wait for up to that time before it rejoins",
        Affects.OUTAGES_AND_STALENESS,
        safe=("0",),
        when=_has_observers,
    ),
    "observer.election.DelayMs": Harm(
        "makes an observer wait longer than the simulated 200 ms before it looks for the leader",
        Affects.OUTAGES_AND_STALENESS,
        safe=within(high=200),
        when=_has_observers,
    ),
    "quorumCnxnTimeoutMs": Harm(
        "replaces the timeout of the election's connections, which is tickTime * syncLimit",
        Affects.OUTAGES,
        safe=("-1", "0"),
        when=_is_ensemble,
    ),
    "electionAlg": Harm(
        "keeps a current server from starting, and selects another algorithm in an old version",
        Affects.OUTAGES_AND_STALENESS,
        safe=("3",),
    ),
    "sslQuorum": Harm(
        "can delay an election while a TLS socket closes, unless leader.closeSocketAsync and "
        "learner.closeSocketAsync are true",
        Affects.OUTAGES,
        safe=("false",),
        when=_waits_for_closing_sockets,
    ),
    # The guide calls this key connectionMaxTokens, but BlueThrottle reads only the property.
    "connection_throttle_tokens": Harm(
        "throttles the clients that reconnect after an election", Affects.OUTAGES, safe=("0",)
    ),
}
