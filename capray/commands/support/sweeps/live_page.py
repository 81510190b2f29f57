"""Start and control the process that updates a sweep's HTML report while the sweep runs.

The sweep sends its progress to that process as JSON lines on a pipe. live_page_process.py
implements the other end.
"""

import json
import os
import select
import subprocess
import sys
import threading
import webbrowser
from contextlib import suppress
from pathlib import Path
from typing import Any

from capray.common.written_files import keep_users_file

PAGE = "report.html"
# The sweep passes its process id, because it may have exited before the other process can ask.
PARENT_VARIABLE = "CAPRAY_SWEEP_PID"
WAIT_S = 0.5  # a sweep that finishes this quickly needs no live report
WHOLE_S, LAST_S = 600.0, 60.0  # timeouts for the final report and for the last live update


class LivePage:
    """The sweep's handle on the process that renders its live report."""

    def __init__(self, directory: Path, show: bool = False) -> None:
        """Prepare the live report of `directory`. `show` opens it in a browser once it exists.

        Without `show` or a terminal, as in CI, nobody watches the report. The process then renders
        only its last version.
        """
        self.directory, self.path, self.show = directory, directory / PAGE, show
        self.is_watched = show or sys.stderr.isatty()
        self.drawer: subprocess.Popen[bytes] | None = None
        self.timer: threading.Timer | None = None
        self.lock = threading.Lock()
        self.over = False
        self.is_whole = False  # whether the process has written the final report
        self.where = {"done": 0, "total": 0, "failed": 0}

    def begin(self) -> None:
        """Start the rendering process after `WAIT_S`, unless the sweep has finished by then."""
        if self.is_watched:
            print(f"Live report: {self.path}", file=sys.stderr)
        keep_users_file(self.path)  # That process cannot print the note.
        self.timer = threading.Timer(WAIT_S, self._start)
        self.timer.daemon = True
        self.timer.start()

    def _start(self) -> None:
        path = os.pathsep.join(
            filter(None, (*map(os.path.abspath, sys.path), os.environ.get("PYTHONPATH")))
        )
        command = [
            sys.executable,
            "-P",  # The working directory may hold another person's results.
            "-m",
            "capray.commands.support.sweeps.live_page_process",
            str(self.directory),
            *(["--show"] if self.show else []),
            *(["--watched"] if self.is_watched else []),
        ]
        with self.lock:
            if not self.over:
                self.drawer = subprocess.Popen(
                    command,
                    stdin=subprocess.PIPE,
                    stdout=subprocess.DEVNULL,
                    stderr=subprocess.DEVNULL,
                    env={**os.environ, "PYTHONPATH": path, PARENT_VARIABLE: str(os.getpid())},
                    start_new_session=True,  # survive Ctrl-C to render the partial results
                )
                self._say(self.where)

    def tell(self, done: int, total: int, failed: int) -> None:
        """Send the sweep's current trial counts to the rendering process, unless its pipe is full.

        The process reads nothing while it renders, and the sweep must not wait for it.
        """
        self.where = {"done": done, "total": total, "failed": failed}
        if sys.platform != "win32" and self.drawer is not None and self.drawer.stdin is not None:
            pipe = select.poll()
            pipe.register(self.drawer.stdin, select.POLLOUT)
            if pipe.poll(0) or done + failed >= total:
                self._say(self.where)

    def _say(self, what: dict[str, Any]) -> None:
        if self.drawer is not None and self.drawer.stdin is not None:
            try:
                self.drawer.stdin.write(json.dumps(what).encode() + b"\n")
                self.drawer.stdin.flush()
            except OSError:  # the process has exited, and the sweep continues without it
                self.drawer = None

    def complete(self) -> None:
        """Start rendering the final report because all trials have finished. `end` lets the process
        write it.
        """
        with self.lock:
            self.over = True
        self._say({"complete": True})

    def detach(self) -> None:
        """Stop waiting for the process, which then marks the report as stopped and exits."""
        with self.lock:
            self.over = True
            drawer, self.drawer = self.drawer, None
        if drawer is not None and drawer.stdin is not None:
            with suppress(OSError):
                drawer.stdin.close()

    def end(self, whole: bool | None = None) -> bool:
        """Stop the live updates, wait for the process, and return whether it wrote the final
        report.

        If `whole` is true, the process writes the final report that `complete` started. If it is
        false, the caller renders the report itself. If it is None, the report says that the sweep
        was stopped.
        """
        with self.lock:
            self.over = True
        if self.timer is not None:
            self.timer.cancel()
        if whole is not None:
            self._say({"over": True})
        if self.drawer is None or self.drawer.stdin is None:
            return False
        self.drawer.stdin.close()
        try:
            return self.drawer.wait(WHOLE_S if whole else LAST_S) == 0 and whole is True
        except subprocess.TimeoutExpired:
            self.drawer.kill()
            self.drawer.wait()
            return False


def show_page(page: Path) -> None:
    """Open an HTML file in the browser, or print a note if no browser is available."""
    if not webbrowser.open(page.resolve().as_uri()):
        print(f"No browser was found, so open {page} yourself.", file=sys.stderr)
