"""How the suite runs: a file's tests on one worker, since they share what they simulated, and all
that start Ray on one, first, since they take longest. There is one worker more than processors, for
many tests wait for a browser or for Ray.

Property tests draw the same examples in every run, and take the time that a busy machine needs;
with CAPRAY_FULL=1 they draw many, at random.
"""

import gc
import os
import socket
import sys
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

import pytest
from hypothesis import settings
from hypothesis.internal.conjecture import providers

if sys.dont_write_bytecode:
    # the suite starts some hundred commands, and each would compile all that it imports: what is not to
    # lie beside the sources is kept with pytest's own notes
    sys.dont_write_bytecode = False
    sys.pycache_prefix = str(Path(__file__).parents[1] / ".pytest_cache" / "bytecode")
    os.environ["PYTHONPYCACHEPREFIX"] = sys.pycache_prefix
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # `python -B` asks for it without

if not os.environ.get("CAPRAY_FULL"):
    # Hypothesis parses every imported module for constants to use as examples. In a fresh clone,
    # that costs each worker several seconds, and the examples then depend on the order of the tests.
    providers.is_local_module_file = lambda path: False

settings.register_profile("quick", max_examples=50, deadline=None, derandomize=True)
settings.register_profile("full", max_examples=1000, deadline=None)
settings.load_profile("full" if os.environ.get("CAPRAY_FULL") else "quick")

# what is imported and collected stays: to look through it again and again takes a fifth of the time
# that it takes to collect the tests
gc.disable()


def pytest_xdist_auto_num_workers() -> int:
    return len(os.sched_getaffinity(0)) + 1 if sys.platform == "linux" else os.cpu_count() or 1


@pytest.hookimpl(tryfirst=True)  # before xdist reads the groups
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    items.sort(key=lambda item: item.path, reverse=True)  # the last files are many and short
    items.sort(key=lambda item: item.get_closest_marker("ray") is None)
    for item in items:
        item.add_marker(
            pytest.mark.xdist_group("ray" if item.get_closest_marker("ray") else item.path.name)
        )


def pytest_collection_finish() -> None:
    """Records are trees of lists and tuples: hardly any of it is in a circle, and a pass over it
    every 700 objects takes an eighth of the time."""
    gc.freeze()
    gc.set_threshold(50_000, 20, 50)
    gc.enable()


@pytest.fixture(scope="session")
def one_ray() -> None:
    """One Ray, as capray starts it, for all tests that need one: that takes longer than most of
    them."""
    # its workers give way to every other process: beside busy tests they took six times as long
    os.environ.setdefault("RAY_worker_niceness", "0")
    pytest.importorskip("capray.engines.ray_cluster").start_ray()


@pytest.hookimpl(trylast=True)  # the tests' own fixtures end before
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> None:
    """After the last of them Ray ends: it takes a twentieth of a processor while nobody asks it."""
    last = not (nextitem and nextitem.get_closest_marker("ray"))
    if last and item.get_closest_marker("ray") and "ray" in sys.modules:
        sys.modules["ray"].shutdown()


@pytest.fixture
def nobody() -> Iterator[str]:
    """An address where nobody answers: this test has its port, and does not listen."""
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{taken.getsockname()[1]}"


def forget_modules(folder: Path, known: Iterable[str] = ()) -> None:
    """What lies in this folder will be imported anew. `known`: what does not."""
    inside = f"{folder.resolve()}{os.sep}"
    for name in sys.modules.keys() - known:
        if (getattr(sys.modules[name], "__file__", None) or "").startswith(inside):
            del sys.modules[name]


@pytest.fixture(autouse=True)
def written_modules(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """The modules that a test writes are forgotten with it, and where they were found: another's may
    have the same name."""
    known, path = set(sys.modules), list(sys.path)
    yield
    sys.path[:] = path
    forget_modules(tmp_path_factory.getbasetemp(), known)


@pytest.fixture
def typed(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> Callable[..., tuple[int, str]]:
    """What `capray` does when it is typed in a folder: its status, and what it says on standard
    error. The user's modules in that folder are read anew for each command."""
    from capray.commands import cli
    from capray.policies import load

    def run(folder: Path, *words: str) -> tuple[int, str]:
        load.cache_clear()
        forget_modules(folder)
        with monkeypatch.context() as patch, pytest.raises(SystemExit) as stop:
            patch.chdir(folder)
            patch.syspath_prepend(str(folder))
            patch.setattr(sys, "argv", ["capray", *words])
            cli.main()
        return int(stop.value.code or 0), capsys.readouterr().err

    return run
