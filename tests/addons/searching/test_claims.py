"""Each kind of mistake is noticed by the claim that is about it."""

from typing import Any

import pytest

from capray.addons.play.site.incidents import file_of
from capray.addons.searching.evaluate import run_and_check_claim
from capray.policies.abd.replica import Abd
from capray.replica.testing import ClaimViolation, withstands
from capray.scenario.stories.story import read_story


class NeverSyncs(Abd):
    """It acknowledges what its disk does not have."""

    def persist(self, record: Any, sync: bool = True) -> None:
        super().persist(record, False)


class ForgetsTheRecord(Abd):
    """After a restart it has its data, and tells nobody."""

    def on_restart(self, journal: list[Any]) -> None:
        for record in journal:
            self.data[record.key] = (record.tag, record.value)


class GoesByTheTimeOfDay(Abd):
    """It gives requests up by a clock that can be set."""

    def on_request(self, request: Any) -> None:
        super().on_request(request)
        self.later(15_000, self.look, request.id, self.now + 900_000)

    def look(self, request: int, until: int) -> None:
        if request in self.running and self.now < until:
            self.later(15_000, self.look, request, until)
        elif request in self.running:
            del self.running[request]
            self.reply(request, "info", None, "too late")


class NeverComesBack(Abd):
    """It answers nothing after a restart."""

    stays = False

    def on_restart(self, journal: list[Any]) -> None:
        super().on_restart(journal)
        self.stays = True

    def on_request(self, request: Any) -> None:
        if not self.stays:
            super().on_request(request)


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.parametrize(
    ("policy", "faults", "claim", "complaint"),
    [
        (NeverSyncs, "crash-all-hosts", "no-lost-writes", "a write that was acknowledged"),
        (
            ForgetsTheRecord,
            "crash-all-hosts",
            "applied-matches-state",
            "the last version that it reported",
        ),
        (GoesByTheTimeOfDay, "skew", "tolerates-clock-skew", "a clock jump makes a "),
        (NeverComesBack, "crash", "responsive", "fails all its final reads"),
    ],
)
def test_each_injected_bug_violates_the_corresponding_property(
    policy: Any, faults: str, claim: str, complaint: str
) -> None:
    with pytest.raises(ClaimViolation, match=complaint) as broken:
        withstands(policy, [claim], faults=[faults], schedules=60, disk="disk")
    assert len(broken.value.find.scenario["faults"]) <= 2


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("incident", "claim", "complaint", "mended"),
    [
        (
            "zookeeper-lock-until-told",
            "mutual-exclusion",
            "two clients hold the lock seat at once",
            "suspended",
        ),
        ("lock-holder-stands-still", "fenced", "is not higher than the earlier token", "etcd"),
        ("money-from-nothing", "balance-conserved", "hold 80 more than at the start", "in_place"),
        ("money-two-orders", "isolated", "not repeatable-read: long fork", "one_server"),
        (
            "money-gone-in-a-failover",
            "no-lost-acknowledged-writes",
            "transactions were lost: 1",
            "synchronous",
        ),
    ],
)
def test_a_known_incident_violates_its_property_and_the_fixed_variant_does_not(
    incident: str, claim: str, complaint: str, mended: str
) -> None:
    def said(variant: str) -> str:
        story = read_story(file_of(incident), variant)
        return run_and_check_claim(story.scenario(), story.seed or 0, claim)

    assert complaint in said("") and not said(mended)
