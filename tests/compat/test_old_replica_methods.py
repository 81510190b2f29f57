"""A released policy can still call and override `never`, `counts` and `doing`."""

from capray.policies.zookeeper.replica import ZooKeeper
from capray.policies.zookeeper.zab_leader import Leader
from capray.replica import CANCEL_TIMER, MEMBERS, Doing, Replica, Stream
from capray.replica.testing import FakeLink


def create(policy):
    return policy(0, 3, policy.Settings(), Stream(0, "replica"))


def test_old_names_can_be_called():
    replica = create(ZooKeeper)
    replica.never(replica.boot)
    replica.counts(voters=(0, 1))
    assert [effect[0] for effect in replica.effects] == [CANCEL_TIMER, MEMBERS]
    assert replica.doing().needs == 2
    assert replica.is_quorum(voters=0b011)


def test_built_in_model_calls_overrides_with_the_old_names():
    calls = set()

    class OldLeader(Leader):
        def doing(self):
            calls.add("doing")
            return super().doing()

    class Old(ZooKeeper):
        LEADER = OldLeader

        def never(self, method, *about):
            calls.add("never")
            super().never(method, *about)

        def counts(self, voters, learners=()):
            calls.add("counts")
            super().counts(voters, learners)

    link = FakeLink(Old, 3)
    link.run_for(1_000_000)
    assert link.replica(2).describe_activity().writes == 2
    link.replica(2).adopt(0b110)
    assert calls == {"never", "counts", "doing"}


def test_override_can_come_from_a_mixin():
    class Idle:
        def doing(self):
            return Doing("is idle")

    class Old(Idle, Replica):
        pass

    assert create(Old).describe_activity() == Doing("is idle")


def test_policy_may_already_use_a_new_name_for_its_own_method():
    class Old(Replica):
        def report_members(self):
            self.counts(self.first_members)

    replica = create(Old)
    replica.report_members()
    assert [effect[0] for effect in replica.effects] == [MEMBERS]
