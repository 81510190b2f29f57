"""Tests of a policy: `FakeLink` drives its replicas by hand, `Reply` is what a client of theirs gets,
and `ContractError` is raised where the policy breaks its contract. `withstands` searches for a
schedule that breaks what it claims."""

from capray._compat.imports import offers

# it takes all that a trial does: capray/simulation/fake_link.py
__getattr__ = offers("capray.simulation", "fake_link", "capray.searching.api")
