"""A sweep's page while it runs, from the sweep's side: a process of its own draws it.

Decides: when that process starts, and what it is told.
May not know: how a page looks, how trials are run (live_page_process.py draws).
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import threading
import webbrowser
from pathlib import Path
from typing import Any

PAGE = "report.html"
WAIT_S = 0.5  # a sweep that is over by then needs no early page
WHOLE_S, LAST_S = 600.0, 60.0  # a page that takes longer is given up


class LivePage:
    """The sweep's end of it."""

    def __init__(self, directory: Path, show: bool = False) -> None:
        """`show`: open the page in the browser as soon as it is there."""
        self.directory, self.path, self.show = directory, directory / PAGE, show
        self.drawer: subprocess.Popen[bytes] | None = None
        self.timer: threading.Timer | None = None
        self.lock = threading.Lock()
        self.over = False
        self.is_whole = False  # the whole page is there, not an early one
        self.where = {"done": 0, "total": 0, "failed": 0}

    def begin(self) -> None:
        """Start to draw, unless the sweep is over in a moment."""
        self.timer = threading.Timer(WAIT_S, self._start)
        self.timer.daemon = True
        self.timer.start()

    def _start(self) -> None:
        path = os.pathsep.join(filter(None, (*sys.path, os.environ.get("PYTHONPATH"))))
        command = [
            sys.executable,
            "-m",
            "capray.commands.support.live_page_process",
            str(self.directory),
        ]
        with self.lock:
            if not self.over:
                self.drawer = subprocess.Popen(
                    [*command, "--show"] if self.show else command,
                    stdin=subprocess.PIPE,
                    stdout=subprocess.DEVNULL,
                    stderr=subprocess.DEVNULL,
                    env={**os.environ, "PYTHONPATH": path},
                    start_new_session=True,  # Ctrl-C is for the sweep: what it leaves is drawn
                )
                self._say(self.where)

    def tell(self, done: int, total: int, failed: int) -> None:
        """Where the sweep stands."""
        self.where = {"done": done, "total": total, "failed": failed}
        self._say(self.where)

    def _say(self, what: dict[str, Any]) -> None:
        if self.drawer is not None and self.drawer.stdin is not None:
            try:
                self.drawer.stdin.write(json.dumps(what).encode() + b"\n")
                self.drawer.stdin.flush()
            except OSError:  # it has ended: the sweep goes on without it
                self.drawer = None

    def complete(self) -> None:
        """All trials are there: the whole page is drawn from now on, and written after `end`."""
        with self.lock:
            self.over = True
        self._say({"complete": True})

    def end(self, whole: bool | None = None) -> bool:
        """No more is drawn early. `whole`: the sweep is over, and its whole page is written (after
        `complete`), or (False) another one will be; None: it was stopped, and the page says so.
        Returns whether the whole page was written."""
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
    """Open a page in the browser; where there is none, say so."""
    if not webbrowser.open(page.resolve().as_uri()):
        print(f"no browser was found: open {page} in one", file=sys.stderr)
