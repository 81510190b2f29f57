"""A policy that does not keep the contract is refused in one line: by what it declares when it is
loaded, by what it sends when it sends it."""

from typing import Annotated, Any

import msgspec
import pytest
from msgspec import Meta
from support.contention import contended

from capray.errors import InputError
from capray.policies import POLICIES, load
from capray.ray_actors.jobs.trial_jobs import run_trial_catching_failure
from capray.replica import Message, Replica, Request, Settings
from capray.replica.validation import check
from capray.simulation.windowed import NodeHost, WindowedTrial, decode_reports, encode


class Said(Message, frozen=True):
    what: str


class Forgotten(Message, frozen=True):
    what: str


class Odd(Message, frozen=True):
    what: Nowhere  # type: ignore[name-defined] # noqa: F821


class Talks(Replica):
    """It sends what its MESSAGES does not name."""

    name = "talks"
    MESSAGES = (Said,)

    def on_request(self, request: Request) -> None:
        self.send((self.node + 1) % self.nodes, Forgotten("x"))
        self.reply(request.id, "ok")


@pytest.fixture
def scenario() -> Any:
    return contended({"policy": f"{__name__}:Talks", "nodes": 3, "duration": "5s"})


UNNAMED = "policy: Talks sends Forgotten, which is not accepted; add the class to MESSAGES, which now lists Said"


def test_an_undeclared_message_type_gives_the_same_error_on_every_engine(
    scenario: Any,
) -> None:
    assert run_trial_catching_failure(scenario, 1) == UNNAMED
    host, trial = NodeHost(), WindowedTrial(scenario, 1, 0)
    host.open([(0, node, scenario, 1) for node in range(3)])
    while orders := trial.node_orders_for_next_window():
        trial.apply_node_reports(
            [report[1:] for report in decode_reports(host.run_windows(encode(orders)))]
        )
    assert trial.failure == UNNAMED


def test_the_command_line_reports_an_undeclared_message_type_with_exit_code_2(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    from support.command_line import run_cli

    assert run_cli(monkeypatch, capsys, "run", "--policy", f"{__name__}:Talks", "--nodes", "3") == (
        2,
        "",
        f"capray: {UNNAMED}\n",
    )


@pytest.mark.parametrize(
    ("messages", "says"),
    [
        ([Said], "MESSAGES: [<class"),
        (
            (Said, int),
            "<class 'int'> is not accepted; it takes subclasses of capray.replica.Message",
        ),
        ((Said, Forgotten, Said), "MESSAGES: Said is not accepted twice"),
        ((Odd,), "MESSAGES: a message cannot be encoded (name 'Nowhere' is not defined)"),
    ],
)
def test_an_invalid_messages_declaration_is_rejected(messages: Any, says: str) -> None:
    with pytest.raises(InputError) as refused:
        check("mine", type("Mine", (Replica,), {"MESSAGES": messages}))
    assert str(refused.value).startswith(
        "policy: 'mine' is not accepted; MESSAGES: "
    ) and says in str(refused.value)


class Ticks(Settings, frozen=True):
    pause_us: Annotated[int, Meta(description="a pause; microseconds")] = "5s"  # type: ignore[assignment]


class Nothing(Settings, frozen=True):
    many: int = None  # type: ignore[assignment]


class NoDefault(Settings, frozen=True):
    many: int


class TooFew(Settings, frozen=True):
    many: Annotated[int, Meta(ge=1)] = 0


class Truth(Settings, frozen=True):
    many: int = True


class Number(Settings, frozen=True):
    on: bool = 1  # type: ignore[assignment]


@pytest.mark.parametrize(
    ("settings", "says"),
    [
        (
            Ticks,
            "setting pause_us: its default '5s' is not accepted; it takes a whole number of microseconds",
        ),
        (Nothing, "setting many: its default None is not accepted; it takes a whole number"),
        (NoDefault, "setting many: it has no default; it takes a whole number"),
        (TooFew, "setting many: its default 0 is not accepted; it takes a whole number >= 1"),
        (Truth, "setting many: its default True is not accepted; it takes a whole number"),
        (Number, "setting on: its default 1 is not accepted; it takes true or false"),
        (
            dict,
            "Settings: <class 'dict'> is not accepted; it takes a subclass of capray.replica.Settings",
        ),
    ],
)
def test_a_setting_with_an_invalid_default_is_rejected(settings: Any, says: str) -> None:
    with pytest.raises(InputError) as refused:
        check("mine", type("Mine", (Replica,), {"Settings": settings}))
    assert str(refused.value) == f"policy: 'mine' is not accepted; {says}"


def test_every_built_in_policy_passes_validation() -> None:
    for name in POLICIES:
        check(name, load(name))


class Counting(Replica):
    """Hides an effect that it calls."""

    def on_start(self) -> None:
        self.received = {}  # type: ignore[assignment,method-assign]

    def on_message(self, src: int, message: object) -> None:
        self.received(100)


class Unharmed(Replica):
    """Hides methods, and gets on without them, or puts something in their place."""

    def on_start(self) -> None:
        self.counts = {}  # type: ignore[assignment,method-assign]
        self.role = print  # type: ignore[method-assign]
        self.role("leader")


def test_an_attribute_that_shadows_a_called_replica_method_is_rejected():
    with pytest.raises(InputError) as refused:
        check("mine:Counting", Counting)
    assert str(refused.value) == (
        "policy: 'mine:Counting' is not accepted; self.received = {} hides the method `received` of"
        " Replica, which the policy calls. Rename the attribute"
    )
    check("mine:Unharmed", Unharmed)


class Inner(Message, frozen=True):
    seen: set[int]


@pytest.mark.parametrize(
    ("kind", "what"),
    [
        (list[str], "list"),
        (dict[str, int] | None, "dict"),
        (tuple[tuple[int, Annotated[list[int], Meta(min_length=1)]], ...], "list"),
        (Inner, "set"),
        (msgspec.defstruct("Loose", ["count"]), "Loose"),
        (tuple[int, ...], ""),
        (frozenset[int], ""),
        (Any, ""),
    ],
)
def test_a_mutable_message_field_produces_a_warning(kind, what, monkeypatch):
    notes = []
    monkeypatch.setattr("capray.replica.validation.warn_input", notes.append)
    fields = [("id", int), ("items", kind)]
    news = msgspec.defstruct("News", fields, bases=(Message,), module=__name__)
    check("mine:Tells", type("Tells", (Replica,), {"MESSAGES": (Said, news)}))
    named = [note.split(" can be changed")[0] for note in notes]
    assert named == ([f"policy mine:Tells: the {what} in News.items"] if what else [])
