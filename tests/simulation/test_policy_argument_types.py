"""A policy may pass numpy's numbers and any sequence, whether or not capray is compiled.

CI also runs this folder against a compiled installation, which checks annotations at run time.
"""

import numpy as np
import pytest
from support.contention import contended

import capray
from capray.replica import Action, Message, Replica, Stream, majority
from capray.replica.testing import FakeLink


class Note(Message, frozen=True):
    @property
    def size(self):
        return EveryCall.number(64)


class EveryCall(Replica):
    """A policy that makes every call with the types `number`, `flag` and `sequence`."""

    MESSAGES = (Note,)
    has_leader = True
    number, flag, sequence = int, bool, tuple

    @classmethod
    def placement(cls, key, nodes, settings):
        return cls.sequence(range(nodes))

    @classmethod
    def user_timeout_us(cls, settings):
        return cls.number(300_000)

    def accepts_clients(self):
        return self.flag(True)

    def has_caught_up(self):
        return self.flag(True)

    def on_start(self):
        self.role("follower" if self.node else "leader", self.number(0))
        self.report_members(self.sequence(range(2)), self.sequence(range(2, 3)))
        self.received(self.number(10))
        self.act_later(self.number(1_000), Action("switchover"), self.number(1_000))

    def on_action_end(self, action):
        self.finish_action(action)

    def on_stop(self):
        self.finish_stop(self.flag(True))

    def on_request(self, request):
        number, flag, sequence = self.number, self.flag, self.sequence
        peer = number((self.node + 1) % self.nodes)
        self.connect(peer)
        self.connect_named(peer, "second")
        self.send(peer, Note())
        self.send_named(peer, "second", Note())
        self.send_all(sequence(range(self.node)), Note())
        self.later(number(5_000), self.close, peer)
        self.later(number(5_000), self.close_named, peer, "second")
        self.set_timer("unused", number(10))
        order = range(request.id, request.id + 2)
        self.applied("a", 1, sequence(order), sequence(range(0)), flag(False))
        self.merged("b", 1, sequence(order), sequence(range(0)))
        self.discarded("a", 1, sequence(order))
        self.purged("a", sequence(order))
        self.persist(1, flag(True))
        drawn = [
            majority(number(5)),
            self.stream.below(number(2**31 - 1)),
            self.stream.between(number(3), number(9)),
            self.stream.chance(number(500_000)),
            Stream(number(1), "own", number(2)).bits(),
        ]
        self.when_synced(self.reply, number(request.id), "ok", drawn)
        if self.node == 2 and self.now > 900_000:
            self.exit("done", flag(False))


def run_trial():
    faults = [
        {"shape": "isolate", "at": "100ms", "for": "100ms"},
        {"kind": "stop", "nodes": [1], "at": "300ms", "for": "100ms"},
        {"kind": "wipe", "nodes": [1], "at": "600ms", "for": "100ms"},
    ]
    scenario = {"policy": EveryCall, "nodes": 3, "duration": "1s"}
    records = [
        capray.simulate(contended({**scenario, "faults": it})) for it in (faults, faults[:2])
    ]
    return [(record.digest(), repr(record.members), record.shard_roles) for record in records]


def run_unit_test():
    number, sequence = EveryCall.number, EveryCall.sequence
    link = FakeLink(EveryCall, number(3), None, number(250), number(100), number(1))
    link.wait(link.request(number(1), "write", "x", 1, number(1), number(9_000)), number(9_000))
    link.cut([sequence(range(1)), sequence(range(1, 3))])
    link.cut_one_way(number(1), number(2))
    link.skew(number(1), number(500))
    link.run_for(number(1_000))
    link.crash(number(2), EveryCall.flag(True))
    link.heal()
    link.restart(number(2))
    link.run(number(20_000))
    return link.transcript()


@pytest.mark.parametrize("run", [run_trial, run_unit_test])
@pytest.mark.parametrize(
    "types",
    [
        {"sequence": list, "flag": int},
        {"sequence": lambda numbers: numbers},
        {"sequence": np.array, "number": np.int64, "flag": np.bool_},
        {"sequence": lambda numbers: tuple(np.array(numbers)), "number": np.int32},
    ],
    ids=["list", "range", "array", "tuple of numpy integers"],
)
def test_other_types_give_the_same_result(monkeypatch, run, types):
    expected = run()
    for name, convert in types.items():
        monkeypatch.setattr(EveryCall, name, staticmethod(convert))
    assert run() == expected


class Waits(Replica):
    def on_request(self, request):
        self.later(1000 / 3, self.reply, request.id, "ok")


def test_a_fractional_delay_is_rounded_up():
    link = FakeLink(Waits, 1)
    assert link.wait(link.request(0, "read", "x")).at == 334
