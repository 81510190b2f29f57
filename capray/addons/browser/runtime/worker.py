"""Answer a page's requests inside the browser's web worker, in place of the HTTP server.

Besides the player's requests, the worker handles `/stage` (the first animations), `/break` (search
for a counterexample) and `/check` (run an exercise's checks). Every request carries the complete
`SessionSpec`, so a terminated worker can be replaced without restoring any state.
"""

import time
import tomllib
from collections.abc import Callable
from typing import Any

import msgspec
from msgspec.structs import replace

from capray.addons.browser.runtime.counterexample_story import (
    first_complaint,
    search_counterexample,
)
from capray.addons.browser.runtime.user_policy import (
    LOOPS,
    UserCodeError,
    claims_of,
    guard_user_code,
    load_policy_from_code,
    parse_user_code_error,
)
from capray.addons.play.animation.player_session import PlayerData, PlayerSession
from capray.addons.play.animation.select_compared_policies import (
    build_session_from_dict,
    build_session_from_file,
)
from capray.addons.play.player_requests import handle_page_request
from capray.addons.play.site.incidents import file_of, incidents
from capray.errors import (
    InputError,
    TrialsFailed,
    invalid_value,
    summarize_traceback,
    translate_msgspec_error,
)
from capray.policies import POLICIES, load
from capray.ray_actors.jobs import watchdog

LESSON = "lesson"
NOBODY_ASKS = {"workload": {"rate": 0}}
# A hidden smoke test that sends requests to every node, so that most errors in the code show at
# once.
TRIED = "1s write x = 1 at A\n1s write x = 2 at B\n2s read x at A\n2s read x at C"
JSON = "application/json"
LEAST_SCHEDULES = 50  # A search tries this many schedules, however slow the device is.


class SessionSpec(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The story and the databases that a page wants to show.

    Most fields mirror the options of `capray play`. `story` is the name of an incident, "lesson",
    or "" for a cluster without steps. Alternatively, `code` is the source of a user's policy and
    `told` is an optional story for it in TOML. `claims` replaces the policy's own claims when that
    story is checked.
    """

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
    """The parameters of a request to the worker.

    `/stage` uses `steps`, or the story's own steps if that is None. `/break` uses the kinds of
    `faults` (the policy's default kinds if empty), the `seed` and the time limit `seconds`, which
    does not cut short the first `LEAST_SCHEDULES` schedules. `/check` runs the stories in `checks`.
    For both, `claims` replaces the policy's own claims.
    """

    steps: list[str] | None = None
    faults: list[str] = []
    seconds: int = 20
    seed: int = 0
    checks: list[str] = []
    claims: list[str] = []


class Outcome(msgspec.Struct, kw_only=True):
    """The result of testing a user's policy in the browser, by a search or by an exercise's checks.

    `tried` is the number of schedules or checks that ran, and `survived` is the number that the
    policy passed. `told` is the first failing story in TOML, and `says` describes its failure.
    """

    tried: int
    survived: int
    claims: list[str]
    told: str = ""
    says: str = ""


class Worker:
    """Handles the requests of one page. `tell` is called with progress messages, and `alive` is the
    heartbeat callback of `LoopGuard`.
    """

    def __init__(self, tell: Callable[[str], object], alive: Callable[[int], object]) -> None:
        self.tell = tell
        self.current_session: tuple[SessionSpec, PlayerSession] | None = None
        LOOPS.alive = alive
        watchdog.without_threads = LOOPS.begin

    def ask(self, path: str, spec: str, question: str) -> tuple[int, str, str]:
        """Handle one request, and return (HTTP status, content type, body).

        `spec` is a `SessionSpec` in JSON, and `question` is the request's JSON body. Status 422
        reports an error in the user's code, with its line and message as JSON.
        """
        try:
            return self._answer(path, _parse_session_spec(spec), question)
        except UserCodeError as slip:
            self.current_session = None
            return 422, JSON, msgspec.json.encode({"line": slip.line, "says": str(slip)}).decode()
        except (InputError, TrialsFailed, msgspec.DecodeError) as error:
            return 400, "text/plain", summarize_traceback(str(error))

    def _answer(self, path: str, spec: SessionSpec, question: str) -> tuple[int, str, str]:
        if spec.code is None:
            return self._handle_session_request(path, spec, question)
        with guard_user_code():
            if path not in ("/break", "/check"):
                return self._handle_session_request(path, spec, question)
            # The cached session uses the policy module that is about to be replaced.
            self.current_session = None
            policy, request = (
                load_policy_from_code(spec.code),
                msgspec.json.decode(question, type=WorkerRequest),
            )
            does = self._break if path == "/break" else self._check
            return 200, JSON, msgspec.json.encode(does(policy, spec.nodes, request)).decode()

    def _handle_session_request(
        self, path: str, spec: SessionSpec, question: str
    ) -> tuple[int, str, str]:
        if self.current_session is None or self.current_session[0] != spec:
            self.current_session = (
                spec,
                _build_builtin_session(spec)
                if spec.code is None
                else _build_user_session(spec.code, spec),
            )
        session = self.current_session[1]
        if path == "/stage":
            shown: PlayerData = session.show(
                msgspec.json.decode(question, type=WorkerRequest).steps
            )
            return 200, JSON, msgspec.json.encode(replace(shown, live=True)).decode()
        status, kind, body, failure = handle_page_request(session, path, question.encode())
        if failure and spec.code is not None:
            raise parse_user_code_error(summarize_traceback(failure))
        return status, kind, body.decode()

    def _break(self, policy: str, nodes: int, request: WorkerRequest) -> Outcome:
        claims = request.claims or claims_of(policy)
        outcome = Outcome(tried=0, survived=0, claims=claims)
        ends = time.monotonic() + request.seconds

        def tell(tried: int, search: Any) -> None:
            outcome.tried = max(outcome.tried, tried)
            news = f"Schedules tried: {outcome.tried}"
            if time.monotonic() > ends and outcome.tried < LEAST_SCHEDULES:
                news = f"This device is slow. {news} of {LEAST_SCHEDULES}"
            self.tell("Broken. Making it small…" if search.found else news)

        # The first schedules have no time limit, so a slow device finds and minimizes the same
        # counterexample as a fast device. The second search repeats them and then continues.
        how = {"faults": request.faults, "seed": request.seed, "tell": tell}
        breach = search_counterexample(policy, claims, nodes, schedules=LEAST_SCHEDULES, **how)
        if not breach and (left_s := int(ends - time.monotonic())) > 0:
            breach = search_counterexample(policy, claims, nodes, budget=f"{left_s}s", **how)
        if breach:
            outcome.told, outcome.says = breach
        outcome.survived = outcome.tried - bool(breach)
        return outcome

    def _check(self, policy: str, nodes: int, request: WorkerRequest) -> Outcome:
        claims = request.claims or claims_of(policy)
        failed = [
            (check, complaint)
            for check in request.checks
            if (complaint := first_complaint(policy, check, claims))
        ]
        failing_story, complaint = failed[0] if failed else ("", "")
        tried = len(request.checks)
        return Outcome(
            tried=tried,
            survived=tried - len(failed),
            claims=claims,
            told=failing_story,
            says=complaint,
        )


def _parse_session_spec(text: str) -> SessionSpec:
    plain = msgspec.json.decode(text)
    try:
        return msgspec.convert(plain, SessionSpec)
    except msgspec.ValidationError as error:
        raise translate_msgspec_error("address", plain, str(error)) from None


def _build_builtin_session(spec: SessionSpec) -> PlayerSession:
    """Prepare the player to run the policies and the story that a page's URL names.

    Only built-in policies and stories are accepted, so that a URL cannot load a file or a module.
    """
    for name in spec.policy:
        if name not in POLICIES:
            raise invalid_value("policy", name, f"one of {', '.join(POLICIES)}")
    if spec.story not in ("", LESSON, *incidents()):
        raise invalid_value("story", spec.story, f"{LESSON}, or an incident that the page lists")
    options = {"seed": spec.seed, "link": spec.link or None}
    overrides: dict[str, Any] = {
        name: value for name, value in options.items() if value is not None
    }
    if not spec.story:
        raw = {"story": _machines(spec.nodes), "nodes": spec.nodes, **NOBODY_ASKS, **overrides}
        return build_session_from_dict(raw, spec.policy, spec.set)
    file = None if spec.story == LESSON else file_of(spec.story)
    return build_session_from_file(file, spec.policy, spec.set, overrides, spec.variant)


def _build_user_session(code: str, spec: SessionSpec) -> PlayerSession:
    """Load a user's policy from `code`, run a smoke test, and prepare the player to run it.
    The database's title is the name of the policy's class.
    """
    policy = load_policy_from_code(code)
    build_session_from_dict({"nodes": 3, "steps": TRIED, "policy": policy}).show()
    raw = {"story": f"Your store on {_machines(spec.nodes)}", "nodes": spec.nodes, **NOBODY_ASKS}
    if spec.told:
        fails = first_complaint(policy, spec.told, spec.claims or claims_of(policy))
        heading = "These steps broke it" if fails else "It survives these steps now"
        raw = {**tomllib.loads(spec.told), "story": heading}
    session = build_session_from_dict({**raw, "policy": policy})
    title = load(policy).__name__
    session.stores = tuple(replace(store, title=title) for store in session.stores)
    return session


def _machines(count: int) -> str:
    return "1 machine" if count == 1 else f"{count} machines"
