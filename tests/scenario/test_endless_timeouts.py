"""A timeout of 10^18 ms, which operators use to mean "never", runs and does not fire."""

import os

import pytest

from capray.errors import InputError
from capray.measures.measure import measure
from capray.policies import POLICIES, load
from capray.scenario.scenario import from_dict
from capray.simulation.trial import Trial, simulate

NEVER = f"{10**18}ms"
BRIEF = {"nodes": 3, "duration": "3s", "quiet": "0s", "workload": {"rate": 2}}
CUT = {"shape": "0|1,2", "at": "1s", "for": "1s"}
DURATIONS = [
    (policy, field.removesuffix("_us"))
    for policy in POLICIES
    for field in load(policy).Settings.__struct_fields__
    if field.endswith("_us") and (os.environ.get("CAPRAY_FULL") or "timeout" in field)
]


@pytest.mark.repeats
@pytest.mark.filterwarnings("ignore::capray.errors.InputWarning")
@pytest.mark.parametrize("policy", sorted({policy for policy, _ in DURATIONS}))
def test_every_endless_timeout_fits_the_compiled_event_queue(policy):
    for setting in (name for owner, name in DURATIONS if owner == policy):
        raw = {**BRIEF, "policy": policy, "settings": {setting: NEVER}, "faults": [CUT]}
        try:
            trial = Trial(from_dict(raw), 0)
        except InputError as error:  # The database itself limits the setting, as etcd does.
            assert setting.split("_")[0] in str(error) and f"'{10**10}s'" not in str(error)
            continue
        trial.advance(trial.scenario.end_us)
        assert trial.build_record().digest()
        assert max((event[0] for event in trial.node_events), default=0) < 2**63, setting


def test_an_endless_semisync_timeout_never_falls_back():
    def minority_writes(timeout: str) -> float:
        settings = {"replication": "semisync", "rpl_semi_sync_source_timeout": timeout}
        raw = {"policy": "mysql", "nodes": 3, "settings": settings, "workload": {"rate": 3}}
        record = simulate({**raw, "faults": [{**CUT, "for": "15s"}], "duration": "16s"})
        return measure(record)["availability_during_minority_write"]

    assert minority_writes(NEVER) == 0 < minority_writes("10s")


def test_long_timeouts_keep_distinct_digests():
    timeouts = [2**60, 2**64 - 1, 2**64, 10**21]
    scenarios = [from_dict({"policy": "redis", "settings": {"down_after_us": t}}) for t in timeouts]
    assert len({scenario.digest() for scenario in scenarios}) == len(timeouts)


def test_an_endless_client_timeout_is_refused_because_the_trial_would_not_end():
    with pytest.raises(InputError, match=r"workload\.deadline.*366 days"):
        from_dict({"workload": {"deadline": NEVER}})
