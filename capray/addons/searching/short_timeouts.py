"""Shortened timeouts for searches, and the measurement of a policy's failover time.

A database that waits 30 s before a failover would rarely fail over in a trial of a few seconds.
Most schedules therefore use the short timeouts that the database lists with its guarantees, which
the real database accepts too. Timeouts that the user has set are never changed.
"""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from capray.addons.guarantees.database_guarantees import guarantees_of
from capray.policies.profiles import profile_of, registered_profile
from capray.ray_actors.jobs.watchdog import watch_for_stall
from capray.replica import SECOND, Replica
from capray.scenario.scenario import Scenario
from capray.simulation.trial import Trial

# When the leader is isolated, and the longest wait for a failover.
CUT_US, LONGEST_US = 6 * SECOND, 90 * SECOND


def default_short_timeouts(policy: type[Replica] | str, given: Mapping[str, Any]) -> dict[str, Any]:
    """Return all shortened timeouts of a policy, for the mode that the settings `given` select.

    `policy` is the policy's class or its registered name.
    """
    profile = registered_profile(policy) if isinstance(policy, str) else profile_of(policy)
    return dict(guarantees_of(profile).short_timeouts_for(given))


def short_timeout_settings(policy: type[Replica] | str, given: Mapping[str, Any]) -> dict[str, Any]:
    """Return a policy's shortened timeouts, except for the settings in `given`."""
    user_names = {name.removesuffix("_us") for name in given}
    short = default_short_timeouts(policy, given)
    return {name: value for name, value in short.items() if name not in user_names}


def takeover_us(calm: Scenario) -> int:
    """Measure the failover time in microseconds, rounded up to a whole second.

    The scenario `calm` must isolate the leader at `CUT_US`. The result is 0 if there is no failover
    within `LONGEST_US`, or if the policy raises an error.
    """
    with suppress(Exception, SystemExit):  # The search itself will report the policy's error.
        trial = Trial(calm, 0)
        with watch_for_stall(lambda: trial.now):
            trial.advance(CUT_US)
            first = trial.network.leader
            for waited_us in range(SECOND, LONGEST_US, SECOND):
                trial.advance(CUT_US + waited_us)
                if trial.network.leader != first:
                    return waited_us
    return 0
