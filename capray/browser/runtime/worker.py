"""What a page asks of the worker within its reader's browser.

Decides: which stage a page's address means. Each question names its stage, so a worker that was
ended can be replaced by another without a word.
May not know: how questions travel, what a page shows.
"""

from __future__ import annotations

import time
import tomllib
from collections.abc import Callable
from typing import Any

import msgspec
from msgspec.structs import replace

from capray.browser.runtime.counterexample_story import first_complaint, search_counterexample
from capray.browser.runtime.user_policy import (
    LOOPS,
    UserCodeError,
    claims_of,
    guard_user_code,
    load_policy_from_code,
    parse_user_code_error,
)
from capray.engines import watchdog
from capray.errors import (
    InputError,
    TrialsFailed,
    invalid_value,
    summarize_traceback,
    translate_msgspec_error,
)
from capray.play.films.select_compared_policies import build_stage_from_dict, build_stage_from_file
from capray.play.films.side_by_side_state import PlayerData, Stage
from capray.play.player_requests import handle_page_request
from capray.play.site.incidents import file_of, incidents
from capray.policies import POLICIES, load

LESSON = "lesson"
NOBODY_ASKS = {"workload": {"rate": 0}}
# Each machine is asked once, unseen: so most slips show as soon as the code is run.
TRIED = "1s write x = 1 at A\n1s write x = 2 at B\n2s read x at A\n2s read x at C"
JSON = "application/json"
LEAST_SCHEDULES = 50  # that a search tries, however long they take on a slow device


class StageSpec(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A stage. In the words of `capray play`: `story` is an incident, the lesson, or "" for a
    cluster that nobody has asked yet. Or a policy's `code`, and the story that is `told` of it, in
    TOML. `claims` replace the policy's own claims when that story is judged."""

    story: str = ""
    policy: tuple[str, ...] = ()
    set: tuple[str, ...] = ()
    variant: str = ""
    link: str = ""
    nodes: int = 3
    seed: int | None = None
    code: str | None = None
    told: str = ""
    claims: tuple[str, ...] = ()


class WorkerRequest(msgspec.Struct, forbid_unknown_fields=True):
    """`steps` (null: the stage's own) for films. For a search the kinds of `faults` (none: all),
    how long it looks, and its seed. `checks`: stories to survive; `claims`: in place of the
    policy's."""

    steps: list[str] | None = None
    faults: list[str] = []
    seconds: int = 20
    seed: int = 0
    checks: list[str] = []
    claims: list[str] = []


class Outcome(msgspec.Struct, kw_only=True):
    """Of so many `tried` schedules or checks so many were `survived`. The first that was not is
    `told`, in TOML."""

    tried: int
    survived: int
    claims: list[str]
    told: str = ""
    says: str = ""


class Worker:
    """Answers a page. `tell` is given news of how far an answer is; `alive`: see Loops."""

    def __init__(self, tell: Callable[[str], object], alive: Callable[[int], object]) -> None:
        self.tell = tell
        self.staged: tuple[StageSpec, Stage] | None = None
        LOOPS.alive = alive
        watchdog.without_threads = LOOPS.begin

    def ask(self, path: str, cast: str, question: str) -> tuple[int, str, str]:
        """Status, kind and body, as a server would answer. 422: a mistake in the code, as JSON."""
        try:
            return self._answer(path, _read_cast(cast), question)
        except UserCodeError as slip:
            self.staged = None
            return 422, JSON, msgspec.json.encode({"line": slip.line, "says": str(slip)}).decode()
        except (InputError, TrialsFailed, msgspec.DecodeError) as error:
            return 400, "text/plain", summarize_traceback(str(error))

    def _answer(self, path: str, cast: StageSpec, question: str) -> tuple[int, str, str]:
        if cast.code is None:
            return self._about_stage(path, cast, question)
        with guard_user_code():
            if path not in ("/break", "/check"):
                return self._about_stage(path, cast, question)
            self.staged = None  # whose module is replaced now
            policy, asked = (
                load_policy_from_code(cast.code),
                msgspec.json.decode(question, type=WorkerRequest),
            )
            does = self._break if path == "/break" else self._check
            return 200, JSON, msgspec.json.encode(does(policy, cast.nodes, asked)).decode()

    def _about_stage(self, path: str, cast: StageSpec, question: str) -> tuple[int, str, str]:
        if self.staged is None or self.staged[0] != cast:
            self.staged = cast, _known(cast) if cast.code is None else _own(cast.code, cast)
        stage = self.staged[1]
        if path == "/stage":
            shown: PlayerData = stage.show(msgspec.json.decode(question, type=WorkerRequest).steps)
            return 200, JSON, msgspec.json.encode(replace(shown, live=True)).decode()
        status, kind, body, failure = handle_page_request(stage, path, question.encode())
        if failure and cast.code is not None:
            raise parse_user_code_error(summarize_traceback(failure))
        return status, kind, body.decode()

    def _break(self, policy: str, nodes: int, asked: WorkerRequest) -> Outcome:
        claims = asked.claims or claims_of(policy)
        outcome = Outcome(tried=0, survived=0, claims=claims)
        ends = time.monotonic() + asked.seconds

        def tell(tried: int, search: Any) -> None:
            outcome.tried = max(outcome.tried, tried)
            news = f"Schedules tried: {outcome.tried}"
            if time.monotonic() > ends and outcome.tried < LEAST_SCHEDULES:
                news = f"This device is slow. {news} of {LEAST_SCHEDULES}"
            self.tell("Broken. Making it small…" if search.found else news)

        # The first schedules have no time limit, so a slow device finds and minimizes the same
        # counterexample as a fast device. The second search repeats them and then continues.
        how = {"faults": asked.faults, "seed": asked.seed, "tell": tell}
        breach = search_counterexample(policy, claims, nodes, schedules=LEAST_SCHEDULES, **how)
        if not breach and (left_s := int(ends - time.monotonic())) > 0:
            breach = search_counterexample(policy, claims, nodes, budget=f"{left_s}s", **how)
        if breach:
            outcome.told, outcome.says = breach
        outcome.survived = outcome.tried - bool(breach)
        return outcome

    def _check(self, policy: str, nodes: int, asked: WorkerRequest) -> Outcome:
        claims = asked.claims or claims_of(policy)
        failed = [
            (one, says) for one in asked.checks if (says := first_complaint(policy, one, claims))
        ]
        told, says = failed[0] if failed else ("", "")
        tried = len(asked.checks)
        return Outcome(
            tried=tried, survived=tried - len(failed), claims=claims, told=told, says=says
        )


def _read_cast(text: str) -> StageSpec:
    plain = msgspec.json.decode(text)
    try:
        return msgspec.convert(plain, StageSpec)
    except msgspec.ValidationError as error:
        raise translate_msgspec_error("address", plain, str(error)) from None


def _known(cast: StageSpec) -> Stage:
    """A stage of capray's own stores. An address names no file and no module."""
    for name in cast.policy:
        if name not in POLICIES:
            raise invalid_value("policy", name, f"one of {', '.join(POLICIES)}")
    if cast.story not in ("", LESSON, *incidents()):
        raise invalid_value("story", cast.story, f"{LESSON}, or an incident that the page lists")
    given = {"seed": cast.seed, "link": cast.link or None}
    setup: dict[str, Any] = {name: value for name, value in given.items() if value is not None}
    if not cast.story:
        raw = {"story": _machines(cast.nodes), "nodes": cast.nodes, **NOBODY_ASKS, **setup}
        return build_stage_from_dict(raw, cast.policy, cast.set)
    file = None if cast.story == LESSON else file_of(cast.story)
    return build_stage_from_file(file, cast.policy, cast.set, setup, cast.variant)


def _own(code: str, cast: StageSpec) -> Stage:
    """A stage of the policy in this code, under that policy's own name."""
    policy = load_policy_from_code(code)
    build_stage_from_dict({"nodes": 3, "steps": TRIED, "policy": policy}).show()
    raw = {"story": f"Your store on {_machines(cast.nodes)}", "nodes": cast.nodes, **NOBODY_ASKS}
    if cast.told:
        fails = first_complaint(policy, cast.told, cast.claims or claims_of(policy))
        heading = "These steps broke it" if fails else "It survives these steps now"
        raw = {**tomllib.loads(cast.told), "story": heading}
    stage = build_stage_from_dict({**raw, "policy": policy})
    title = load(policy).__name__
    stage.stores = tuple(replace(store, title=title) for store in stage.stores)
    return stage


def _machines(count: int) -> str:
    return "1 machine" if count == 1 else f"{count} machines"
