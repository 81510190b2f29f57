"""Generate the checks of an exercise that the students' page does not contain.

A schedule search finds inconsistency on a fairly fast network. It misses two kinds of wrong
answers, and this module generates a kind of story for each:

- An answer that rejects or ignores requests is never inconsistent. An availability check therefore
  expects every request to succeed that succeeds with the teacher's answer. Its requests are sent
  several seconds after a fault begins or ends, so a right answer may use other timeouts.
- An answer that waits for a fixed time is right until a link or a disk is slower than that time.
  A delay check therefore has a link or a disk that takes up to several seconds.

A story is kept only if the teacher's answer passes it.
"""

import tomllib
from collections.abc import Sequence
from random import Random
from string import ascii_uppercase

from capray.addons.browser.runtime.counterexample_story import first_complaint, operation_of_step
from capray.addons.browser.runtime.user_policy import (
    UserCodeError,
    guard_user_code,
    load_policy_from_code,
)
from capray.addons.searching.evaluate import run
from capray.errors import InputError
from capray.scenario.stories.steps import ASKS
from capray.scenario.stories.story import story_from_dict

SETTLE_MS = 5_000  # from the start or the end of a fault to the next request
REQUEST_GAP_MS = 500
DELAYS_MS = (2_500, 900, 4_000, 600, 1_500, 300, 150)  # Delay checks cycle through these delays.
WRITES = 8  # The number of writes in a delay check.
# The story step for each kind of fault that stops nodes. The kind "partition" needs no entry.
STOPPING_STEPS = {
    "crash": ("crash-process", "crash-host"),
    "crash-process": ("crash-process",),
    "crash-host": ("crash-host",),
    "crash-all-hosts": ("crash-host",),
    "pause": ("pause",),
}


def generate_hidden_checks(
    solution: str,
    claims: Sequence[str],
    faults: Sequence[str],
    sizes: Sequence[int],
    seed: int,
    count: int,
) -> list[str]:
    """Return up to `count` stories in TOML that the policy in the code `solution` passes.

    Availability checks and delay checks alternate, and the cluster `sizes` take turns.
    """
    policy = load_policy_from_code(solution)
    checks = []
    for number in range(count):
        dice = Random(f"{seed} {number}")
        nodes = ascii_uppercase[: sizes[number // 2 % len(sizes)]]
        try:
            with guard_user_code():
                if number % 2:
                    delay_ms = DELAYS_MS[number // 4 % len(DELAYS_MS)]
                    check = _delay_check(dice, nodes, faults, delay_ms, number % 4 == 3)
                else:
                    check = _availability_check(dice, nodes, faults, policy)
                if not first_complaint(policy, check, claims):
                    checks.append(check)
        except InputError, UserCodeError:  # the exercise is not meant for such a story
            continue
    return checks


def _availability_check(dice: Random, nodes: str, faults: Sequence[str], policy: str) -> str:
    """Return a story that writes and reads at every node before, during and after one fault."""
    phase_ms = 2 * SETTLE_MS + 2 * len(nodes) * REQUEST_GAP_MS
    fault = _fault_steps(dice, nodes, faults, phase_ms, phase_ms)
    requests: dict[int, str] = {}
    for phase in range(3):
        at_ms = phase * phase_ms + SETTLE_MS
        for node in nodes:
            requests[at_ms] = f"write x = {len(requests) // 2 + 1} at {node}"
            requests[at_ms + REQUEST_GAP_MS] = f"read x at {node}"
            at_ms += 2 * REQUEST_GAP_MS
    title = "Requests succeed before, during and after a fault"
    seed = dice.randrange(1_000)
    plain = _story_toml(title, nodes, seed, [*fault, *requests.items()])
    # A request that succeeds under only one of two seeds succeeded by chance.
    served = _served_at_ms(policy, plain, seed) & _served_at_ms(policy, plain, seed + 1)
    steps = [(at, f"{step}, expect ok" if at in served else step) for at, step in requests.items()]
    return _story_toml(title, nodes, seed, [*fault, *steps])


def _served_at_ms(policy: str, check: str, seed: int) -> set[int]:
    """Return the start times of the requests in `check` that succeed with `policy`."""
    story = story_from_dict({**tomllib.loads(check), "policy": policy})
    history = run(story.scenario(), seed).record.history
    return {
        step.at_us // 1_000
        for step in story.steps
        if step.do in ASKS and operation_of_step(step, story, history).type == "ok"
    }


def _delay_check(
    dice: Random, nodes: str, faults: Sequence[str], delay_ms: int, slow_disk: bool
) -> str:
    """Return a story with slow links or slow disks, in which a fault interrupts a run of writes."""
    start_ms = 1_000 + 4 * delay_ms  # connections are open by then
    fault_ms = start_ms + 2 * delay_ms + dice.randrange(delay_ms)
    lasts_ms = 1_000 + dice.randrange(2 * delay_ms)
    steps = _fault_steps(dice, nodes, faults, fault_ms, lasts_ms)
    for number in range(WRITES):
        key, at_ms = f"k{number}", start_ms + number * delay_ms // 2
        writer = dice.choice(nodes) if number % 2 else nodes[0]  # the first node often leads
        steps.append((at_ms, f"write {key} = {number + 1} at {writer}"))
        soon = [at_ms + dice.randrange(1, reach * delay_ms) for reach in (1, 1, 3)]
        after_fault = fault_ms + lasts_ms + SETTLE_MS + 2 * delay_ms + number
        steps += [(at, f"read {key} at {dice.choice(nodes)}") for at in (*soon, after_fault)]
    if slow_disk:
        title = f"Disks take {delay_ms} ms"
        setting = f'disk = {{ shape = "constant", value = "{delay_ms}ms" }}'
    else:
        title = f"Messages take {delay_ms} ms"
        jitter = '{ shape = "exponential", mean = "1ms" }'
        setting = f'link = {{ floor = "{delay_ms}ms", latency = {jitter} }}'
    deadline = f'workload = {{ deadline = "{1_000 + 6 * delay_ms}ms" }}'
    return _story_toml(title, nodes, dice.randrange(1_000), steps, setting, deadline)


def _fault_steps(
    dice: Random, nodes: str, faults: Sequence[str], at_ms: int, lasts_ms: int
) -> list[tuple[int, str]]:
    """Return the steps of one random fault, or no steps if `faults` has no suitable kind."""
    kinds = [
        kind for kind in faults if kind in STOPPING_STEPS or (kind == "partition" and nodes[1:])
    ]
    if not kinds:
        return []
    kind = dice.choice(kinds)
    struck = sorted(dice.sample(nodes, dice.randint(1, max(1, len(nodes) // 2))))
    if kind == "partition":
        others = [node for node in nodes if node not in struck]
        return [(at_ms, f"partition {','.join(struck)}|{','.join(others)} for {lasts_ms}ms")]
    step = dice.choice(STOPPING_STEPS[kind])
    stopped = nodes if kind == "crash-all-hosts" else struck
    return [(at_ms, f"{step} {node} for {lasts_ms}ms") for node in stopped]


def _story_toml(
    title: str, nodes: str, seed: int, steps: Sequence[tuple[int, str]], *settings: str
) -> str:
    lines = [f'story = "{title}"', f"nodes = {len(nodes)}", f"seed = {seed}", *settings]
    timed = [f"{at_ms}ms  {step}" for at_ms, step in sorted(steps)]
    return "\n".join([*lines, 'steps = """', *timed, '"""', ""])
