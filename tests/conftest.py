"""Settings and fixtures for the whole test suite.

pytest-xdist runs all tests of one file on the same worker, because they share the trials that they
have simulated. All tests that need Ray share one worker too, and run first because they take
longest. There is one more worker than CPU cores, because many tests wait for Ray or for a browser.

Plain `pytest` gives a quick answer, so it leaves out the tests that are marked `extended`, and all
cases but the first of those that are marked `repeats`. They run in CI, with CAPRAY_FULL=1, and
whenever the command selects tests by path, marker or keyword. `pytest --core` runs only those of its
tests that are in `CORE` and need no Ray.

Property tests draw the same examples in every run and have no deadline. With CAPRAY_FULL=1, they
draw many more examples at random.
"""

import gc
import os
import shutil
import signal
import socket
import sys
import sysconfig
import tempfile
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import suppress
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers


def link_installed_bytecode(prefix: Path) -> None:
    """Link the bytecode of the standard library and of the installed packages into `prefix`.

    With a `pycache_prefix`, Python ignores `__pycache__` folders, so every worker would compile Ray,
    SciPy and Polars again. If a linked file is stale, Python replaces the link and not its target.
    """
    for library in {sysconfig.get_path("stdlib"), sysconfig.get_path("purelib")}:
        for folder, subfolders, files in os.walk(library):
            subfolders[:] = set(subfolders) - {"site-packages", "test", "tests"}
            package, name = os.path.split(folder)
            if name != "__pycache__":
                continue
            links = f"{prefix}{package}"
            with suppress(OSError):  # Without a link, Python compiles the module.
                os.makedirs(links, exist_ok=True)
                for file in files:
                    if ".opt-" not in file:
                        os.symlink(f"{folder}/{file}", f"{links}/{file}")


if sys.dont_write_bytecode:
    # The suite starts hundreds of commands, and without bytecode each would compile everything that it
    # imports. The bytecode goes into pytest's cache, because the user wants none beside the sources.
    sys.dont_write_bytecode = False
    sys.pycache_prefix = str(Path(__file__).parents[1] / ".pytest_cache" / "bytecode")
    os.environ["PYTHONPYCACHEPREFIX"] = sys.pycache_prefix
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # It is not set after `python -B`.
    if not os.path.exists(sys.pycache_prefix):
        link_installed_bytecode(Path(sys.pycache_prefix))

if not os.environ.get("CAPRAY_FULL"):
    # Hypothesis takes constants from every imported module as examples, and has no setting against
    # that. The examples would depend on which tests a worker has run before.
    providers.is_local_module_file = lambda path: False

os.environ.pop("RAY_ADDRESS", None)  # No test may join a cluster of the user.
# Ray then uses the loopback address, instead of finding its own by connecting to a public one.
os.environ["RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER"] = "0"
os.environ["TERM"] = "xterm"  # The tests' own terminals obey escape codes.

if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    # A shell's background job ignores SIGINT, and Ray's workers would inherit that. Ray cancels a task
    # with this signal, and can then fail with a TypeError. A handler is not inherited.
    signal.signal(signal.SIGINT, lambda *_: None)

UNTIMED = settings(deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.register_profile("quick", UNTIMED, max_examples=50, derandomize=True)
settings.register_profile("full", UNTIMED, max_examples=1000)
settings.load_profile("full" if os.environ.get("CAPRAY_FULL") else "quick")

# These parts of `tests/` cover the code that computes the results for CA, CP and AP.
CORE = ("measures", "simulation", "sweep", "policies/test_deletes.py")
CORE += ("policies/cassandra", "policies/mysql", "policies/zookeeper")
UNMARKED_RAY_FOLDER = pytest.StashKey[Path]()

# Collecting the tests creates almost no garbage, but looking for it would take a fifth of that time.
gc.disable()


def parse_part(text: str) -> slice:
    """Return the tests that `--part K/N` selects, which are every Nth from the Kth on."""
    number, _, count = text.partition("/")
    if not (number.isdecimal() and count.isdecimal() and 1 <= int(number) <= int(count)):
        raise pytest.UsageError(f"--part: {text!r} is not accepted; it takes a part such as 2/5")
    return slice(int(number) - 1, None, int(count))


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--part", default="1/1", metavar="K/N", help="Run part K of N equal parts.")
    parser.addoption("--core", action="store_true", help="Run only the quick tests of the core.")


def pytest_configure(config: pytest.Config) -> None:
    # The path must be short, because Ray puts its Unix sockets below it.
    folder = tempfile.TemporaryDirectory(dir="/tmp")
    config.add_cleanup(folder.cleanup)
    config.stash[UNMARKED_RAY_FOLDER] = Path(folder.name)


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Skip the files outside `CORE` if the command has `--core`, without importing them."""
    if not config.option.core or collection_path.is_dir():
        return None
    is_core = any(collection_path.is_relative_to(Path(__file__).parent / it) for it in CORE)
    return None if is_core else True


def pytest_xdist_auto_num_workers() -> int:
    from capray.common.this_machine import usable_cpus

    return usable_cpus() + 1


def is_plain_run(config: pytest.Config) -> bool:
    """Return whether the command selects no tests and does not ask for the long forms."""
    option = config.option
    return not (option.file_or_dir or option.markexpr or option.keyword or os.getenv("CAPRAY_FULL"))


def pytest_terminal_summary(
    terminalreporter: pytest.TerminalReporter, config: pytest.Config
) -> None:
    if is_plain_run(config):
        terminalreporter.write_line("The extended tests were left out: run `pytest -m extended`.")


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    """Let each worker begin to collect at a different place in `tests/`.

    In a fresh clone, workers that collect in the same order all compile every file at the same time.
    This way, each finds the bytecode that the others wrote. The tests are sorted afterwards.
    """
    report = yield
    worker = getattr(collector.config, "workerinput", None)
    if worker and collector.path == Path(__file__).parent:
        start = len(report.result) * int(worker["workerid"].removeprefix("gw"))
        start //= worker["workercount"]
        report.result = report.result[start:] + report.result[:start]
    return report


@pytest.hookimpl(tryfirst=True)  # The groups must exist before xdist reads them.
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Select and order the tests, group those that must share a worker, and mark the slow ones."""
    first_cases: dict[str, pytest.Item] = {}
    for item in items:
        if item.get_closest_marker("repeats") and not item.get_closest_marker("extended"):
            first = first_cases.setdefault(item.nodeid.partition("[")[0], item)
            if item is not first:
                item.add_marker(pytest.mark.extended)
    if is_plain_run(config):
        items[:] = [item for item in items if not item.get_closest_marker("extended")]
    if config.option.core:
        items[:] = [item for item in items if not item.get_closest_marker("ray")]
    items.sort(
        key=lambda item: item.path, reverse=True
    )  # This leaves many short files for the end.
    items.sort(key=lambda item: item.get_closest_marker("ray") is None)
    items[:] = items[parse_part(config.option.part)]
    for item in items:
        if item.get_closest_marker("ray") or item.get_closest_marker("extended"):
            item.add_marker(pytest.mark.slow)
        item.add_marker(
            pytest.mark.xdist_group("ray" if item.get_closest_marker("ray") else item.path.name)
        )


def pytest_collection_finish() -> None:
    """Run the garbage collector again, but rarely.

    A trial's record has almost no reference cycles, and Python's default threshold of 700 objects
    would cost an eighth of the suite's time.
    """
    gc.freeze()
    gc.set_threshold(50_000, 20, 50)
    gc.enable()


@pytest.fixture(scope="session", autouse=True)
def delay_live_reports() -> None:
    """Let the sweeps of this process render their own reports, as a very short sweep does.

    Otherwise, a sweep that happens to last half a second starts a second interpreter for its live
    report, which costs more than most sweeps here. test_live_page.py tests that process.
    """
    from capray.commands.support.sweeps import live_page

    if not os.environ.get("CAPRAY_FULL"):
        live_page.WAIT_S = 600


@pytest.fixture(scope="session", autouse=True)
def use_temporary_trial_cache(tmp_path_factory: pytest.TempPathFactory) -> None:
    """Keep the tests and the commands that they start out of the user's cache of valid trials."""
    os.environ["CAPRAY_TRIAL_CACHE"] = str(tmp_path_factory.mktemp("trial-cache"))


@pytest.fixture(scope="session")
def shared_ray() -> None:
    """Start one local Ray cluster for all tests, because a start takes longer than most tests."""
    from capray.ray_actors.cluster.ray_cluster import start_ray

    start_ray()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    """Send Ray's files to a watched folder during a test that lacks the marker `ray`.

    Unlike a patch of `ray.init`, the variable also reaches the commands that the test starts.
    """
    with pytest.MonkeyPatch.context() as patch:
        if not item.get_closest_marker("ray"):
            patch.setenv("RAY_TMPDIR", str(item.config.stash[UNMARKED_RAY_FOLDER]))
        return (yield)


@pytest.fixture(autouse=True)
def require_ray_marker(pytestconfig: pytest.Config) -> Iterator[None]:
    """Fail a test that has started Ray without the marker, because `-m "not ray"` would run it."""
    yield
    folder = pytestconfig.stash[UNMARKED_RAY_FOLDER] / "ray"
    if any(folder.glob("session_*")):
        if "ray" in sys.modules:
            sys.modules["ray"].shutdown()
        shutil.rmtree(folder, ignore_errors=True)
        pytest.fail("This test has started Ray, so it needs `pytest.mark.ray`.", pytrace=False)


@pytest.hookimpl(trylast=True)  # The test's own fixtures may still need Ray.
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> None:
    """Stop Ray after the last test that needs it, because an idle Ray uses 5% of a core."""
    last = not (nextitem and nextitem.get_closest_marker("ray"))
    if last and item.get_closest_marker("ray") and "ray" in sys.modules:
        sys.modules["ray"].shutdown()


@pytest.fixture
def unused_address() -> Iterator[str]:
    """Return a local address that refuses connections, because its port is bound but not listening."""
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{taken.getsockname()[1]}"


def forget_modules(folder: Path, known: Iterable[str] = ()) -> None:
    """Remove the modules in `folder` from `sys.modules`, except those named in `known`."""
    inside = f"{folder.resolve()}{os.sep}"
    for name in sys.modules.keys() - known:
        if (getattr(sys.modules[name], "__file__", None) or "").startswith(inside):
            del sys.modules[name]


@pytest.fixture(autouse=True)
def forget_written_modules(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Restore `sys.path` and forget the modules that a test wrote, because their names recur."""
    known, path = list(sys.modules), list(sys.path)
    yield
    sys.path[:] = path
    if list(sys.modules) != known:  # Few tests import anything, and lists are quick to compare.
        forget_modules(tmp_path_factory.getbasetemp(), known)


@pytest.fixture
def run_in_folder(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> Callable[..., tuple[int, str]]:
    """Return a function that runs `capray` in a folder, and returns its exit code and error output.

    Each call imports the user's modules in that folder again.
    """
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
