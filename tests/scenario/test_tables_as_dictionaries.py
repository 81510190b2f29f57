"""A `Scenario` takes its tables as dictionaries in the spelling of a scenario file."""

import pytest

import capray
from capray.scenario.scenario import from_dict


@pytest.mark.parametrize(
    "tables",
    [
        {"faults": [{"shape": "majority", "at": "3s", "for": "2s"}]},
        {"faults": ({"shape": "majority", "at_us": 3_000_000, "for_us": 2_000_000},)},
        {"workload": {"rate": 3, "deadline": "2s"}},
    ],
)
def test_the_constructor_and_a_dictionary_give_the_same_scenario(tables):
    built = capray.Scenario(policy="etcd", **tables).resolved()
    assert built.digest() == from_dict({"policy": "etcd", **tables}).digest()
