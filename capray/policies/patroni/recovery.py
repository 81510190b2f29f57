"""Describe what a Patroni member still has to do after a fault."""

from capray.policies.patroni.agent import Agent
from capray.policies.patroni.members import LEADER
from capray.policies.postgres.recovery import background_work, server_work
from capray.replica import PendingWork

REBUILD = "rebuild it with `patronictl reinit`"
FAIL_OVER = "bring back an eligible member, or run `patronictl failover`"


def member_work(agent: Agent) -> PendingWork | None:
    """Return the demotion, leader race or recovery in which a running agent is involved."""
    instance = agent.instance
    settings = agent.settings
    if agent.client.is_failing or not agent.client.ready:
        if instance.leads or agent.synchronous.is_standby(agent.owner.node):
            return PendingWork("could not reach etcd, so its lease could still expire")
        return background_work("could not reach etcd")
    leader = agent.client.value(LEADER)
    if leader is None:
        return _leader_race(agent)
    has_key = leader == agent.owner.node
    if instance.is_primary and not has_key:
        return PendingWork("had lost the leader key, but had not been demoted yet")
    if has_key and not instance.leads:
        return PendingWork("held the leader key, but was not the primary yet")
    if instance.process and not has_key and not agent.synchronous.is_standby(agent.owner.node):
        return background_work("had not started as a standby yet")
    if settings.use_pg_rewind:  # One cycle notices the new leader, and the next one rewinds.
        return server_work(instance, REBUILD, rewind_us=2 * settings.loop_wait_us)
    return server_work(instance, REBUILD, why_no_rewind="use_pg_rewind is off")


def _leader_race(agent: Agent) -> PendingWork:
    """Describe a member of a cluster in which nobody holds the leader key."""
    instance = agent.instance
    if instance.is_empty:
        return PendingWork("had no data, and no member was the leader", FAIL_OVER)
    if not any(map(agent.synchronous.may_race, agent.members.listed | {agent.owner.node})):
        what = "could not be promoted, because it was not the synchronous standby"
        return PendingWork(what, FAIL_OVER)
    if agent.lags(instance.log.lsn):
        what = "could not be promoted, because it lagged by more than maximum_lag_on_failover"
        return PendingWork(what, FAIL_OVER)
    return PendingWork("was still waiting for a member to take the leader key")
