"""The methods and attributes of version 0.1.0 still work under their old names."""

from importlib import import_module

from capray._compat.renamed.member_aliases import add_old_members
from capray._compat.renamed.methods import RENAMED_MEMBERS
from capray.scenario.scenario import from_dict
from capray.simulation.net.network import Network
from capray.simulation.net.wire_interface import Wire
from capray.simulation.nodes.client import Client
from capray.simulation.nodes.node import Node
from capray.simulation.nodes.remote_client import RemoteClient
from capray.simulation.trial import Trial

SCENARIO = {"policy": "abd", "nodes": 3, "duration": "1s"}


def test_old_method_names_are_the_current_methods():
    for path, classes in RENAMED_MEMBERS.items():
        for name, members in classes.items():
            cls = getattr(import_module(path), name)
            for old, new in members.items():
                alias = getattr(cls, old)
                assert isinstance(alias, property) or alias == getattr(cls, new), (name, old)


def test_old_name_finds_the_override_in_a_subclass():
    assert Network.post is Network.send is not Wire.send
    assert RemoteClient.first is RemoteClient.first_request_time is not Client.first


def test_old_attribute_reads_and_sets_the_current_attribute():
    network = Trial(from_dict(SCENARIO), 1).network
    assert network.windows is network.fault_windows
    network.down = 5
    assert network.processes_down == 5


def test_simulator_calls_an_override_with_the_old_name():
    receivers = []

    class Spy(Wire):
        def post(self, t, src, counter, dst, body, kind, size):
            receivers.append(dst)
            super().post(t, src, counter, dst, body, kind, size)

    scenario, wire = from_dict(SCENARIO), Spy()
    node = Node(scenario, 0, 1, [], wire)
    node.replica.send(2, _Ping())
    node.kinds_and_sizes[_Ping] = 0, 1
    node.carry_out(0, node.replica.effects)
    assert receivers == [2] and len(wire.deeds) == 1


class _Ping:
    """A stand-in for a message."""


def test_class_keeps_its_own_subclass_hook():
    class Base:
        def __init_subclass__(cls, colour):
            cls.colour = colour

        def new(self):
            return "base"

    add_old_members(Base, {"old": "new"})

    class Child(Base, colour="red"):
        def old(self):
            return "child"

    assert (Child.colour, Child().new()) == ("red", "child")
