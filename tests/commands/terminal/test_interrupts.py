"""Ctrl-C and SIGTERM end a command with one line and exit code 130, and leave no process behind."""

import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import psutil
import pytest
from support.extended import extended

from capray.commands.terminal.interrupts import describe_interrupt, exit_on_interrupt
from capray.sweep.results import Results

RESUME = "capray: interrupted. Finished trials are kept. To resume, run the same command again."
PROGRAM = """
import ctypes, multiprocessing, pathlib, signal, subprocess, time
from capray.commands.terminal.exit_status import run_to_end

def work():
{body}

run_to_end("script.py", work)
"""


def start(*arguments: str, cwd: Path) -> subprocess.Popen[str]:
    """Start Python so that it hears Ctrl-C, even if the tests run as a shell's background job."""
    return subprocess.Popen(
        [sys.executable, *arguments],
        cwd=cwd,
        stderr=subprocess.PIPE,
        text=True,
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),  # noqa: PLW1509
    )


def wait_until(condition: Callable[[], object]) -> None:
    while not condition():  # The timeout of pytest limits the wait.
        time.sleep(0.02)


def has_ended(process: psutil.Process) -> bool:
    with suppress(psutil.NoSuchProcess):
        return not process.is_running() or process.status() == psutil.STATUS_ZOMBIE
    return True


def interrupt(command: subprocess.Popen[str], number: int) -> list[str]:
    """Send a signal, wait for the command and all its descendants, and return its last lines."""
    descendants = psutil.Process(command.pid).children(recursive=True)
    command.send_signal(number)
    lines = command.communicate()[1].splitlines()
    assert command.returncode == 130, lines
    wait_until(lambda: all(map(has_ended, descendants)))
    return [line for line in lines if not re.match(r"Live report|\d+/\d+ trials", line)]


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGINT, extended(signal.SIGTERM)])
def test_an_interrupted_sweep_says_how_to_resume(tmp_path: Path, number: int) -> None:
    sweep = start("-m", "capray", "sweep", "--engine", "local", "--out", "a", cwd=tmp_path)
    wait_until(lambda: (tmp_path / "a/trials.jsonl").exists() or sweep.poll() is not None)
    assert interrupt(sweep, number) == [RESUME]
    assert not Results(tmp_path / "a").complete()


@pytest.mark.ray
@pytest.mark.extended
@pytest.mark.parametrize("awaited", ["gcs_server", "raylet", "ray::NodeActor"])
def test_sigterm_ends_ray_at_every_stage_of_its_start(tmp_path: Path, awaited: str) -> None:
    sweep = start("-m", "capray", "sweep", "--engine", "actors", "--scale", "ci", cwd=tmp_path)

    def is_running() -> bool:
        with suppress(psutil.NoSuchProcess):
            children = psutil.Process(sweep.pid).children(recursive=True)
            return any(child.name().startswith(awaited) for child in children)
        return False

    wait_until(lambda: is_running() or sweep.poll() is not None)
    assert interrupt(sweep, signal.SIGTERM) == [RESUME]


@pytest.mark.slow
def test_a_command_ends_even_if_native_code_never_returns(tmp_path: Path) -> None:
    body = """
    subprocess.Popen(["sh", "-c", "trap '' TERM; sleep 1000 & touch ready; wait"])
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    pathlib.Path("blocked").touch()
    ctypes.CDLL(None).sleep(1000)
    """
    script = start("-c", PROGRAM.format(body=body), cwd=tmp_path)
    wait_until(lambda: len(list(tmp_path.iterdir())) == 2)
    assert interrupt(script, signal.SIGTERM) == [RESUME.replace("capray", "script.py")]


@pytest.mark.slow
def test_terminating_a_forked_worker_does_not_interrupt_its_parent(tmp_path: Path) -> None:
    body = """
    context = multiprocessing.get_context("fork")
    ready = context.Event()
    worker = context.Process(target=lambda: (ready.set(), time.sleep(1000)))
    worker.start(), ready.wait(), worker.terminate(), worker.join()
    time.sleep(0.4)
    return -worker.exitcode
    """
    script = start("-c", PROGRAM.format(body=body), cwd=tmp_path)
    assert script.communicate()[1] == "" and script.returncode == signal.SIGTERM


def test_the_earlier_signal_handlers_are_restored() -> None:
    before = signal.getsignal(signal.SIGTERM)
    with exit_on_interrupt("capray"):
        assert signal.getsignal(signal.SIGTERM) != before
    assert signal.getsignal(signal.SIGTERM) == before


@pytest.mark.parametrize(
    ("words", "ending"),
    [
        ("sweep --fresh", "run the same command without --fresh."),
        ("experiment ladder", "run the same command again."),
        ("run --policy etcd", "already written are kept."),
    ],
)
def test_the_advice_fits_the_command(monkeypatch, words: str, ending: str) -> None:
    monkeypatch.setattr(sys, "argv", ["capray", *words.split()])
    assert describe_interrupt("capray").endswith(ending)
