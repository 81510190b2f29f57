"""Drive a headless Chromium over the DevTools protocol, using only the standard library.

With `--remote-debugging-pipe`, Chromium reads commands from file descriptor 3 and writes responses
and events to file descriptor 4. Each message is a JSON text that ends with a NUL byte.
"""

import base64
import json
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from select import select
from typing import Any

CHROMIUM = next(
    (
        found
        for name in ("chromium", "chromium-browser", "google-chrome", "chrome")
        if (found := shutil.which(name))
    ),
    None,
)
FLAGS = [
    "--headless",
    # Chromium's sandbox does not start as root.
    *(["--no-sandbox"] if os.geteuid() == 0 else []),
    "--disable-gpu",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    # The address bar would otherwise load two hidden pages.
    "--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup",
    "--no-first-run",
    "--disable-dev-shm-usage",
    "--window-size=1300,1000",
]
PATIENCE_S = 60.0  # The timeout for each message from the browser.


class Browser:
    """A connection to one page of a running Chromium."""

    def __init__(self, commands: int, responses: int) -> None:
        self.commands, self.responses = commands, responses
        self.buffer, self.last_id, self.session = b"", 0, ""
        self.seen: list[dict[str, Any]] = []  # The events received, oldest first.
        target = self.cdp("Target.createTarget", url="about:blank")["targetId"]
        self.session = self.cdp("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]
        for domain in ("Page", "Runtime", "Log"):
            self.cdp(domain + ".enable")

    def cdp(self, command: str, **params: Any) -> Any:
        """Send a DevTools command and return its result. Raise AssertionError if it is rejected."""
        self.last_id += 1
        message = {
            "id": self.last_id,
            "method": command,
            "params": params,
            **({"sessionId": self.session} if self.session else {}),
        }
        data = json.dumps(message).encode() + b"\0"
        while data:
            data = data[os.write(self.commands, data) :]
        while True:
            response = self._read_message()
            if response.get("id") == self.last_id:
                assert "error" not in response, response
                return response["result"]
            self.seen.append(response)

    def _read_message(self) -> dict[str, Any]:
        while b"\0" not in self.buffer:
            assert select([self.responses], [], [], PATIENCE_S)[0], "the browser does not answer"
            data = os.read(self.responses, 1 << 20)
            assert data, "the browser has ended"
            self.buffer += data
        text, _, self.buffer = self.buffer.partition(b"\0")
        message: dict[str, Any] = json.loads(text)
        return message

    def open(self, url: str) -> None:
        """Navigate to `url` and wait until it has loaded. Discard the events of earlier pages."""
        self.seen.clear()
        self.cdp("Page.navigate", url=url)
        while not any(event.get("method") == "Page.loadEventFired" for event in self.seen):
            self.seen.append(self._read_message())

    def js(self, script: str) -> Any:
        """Run `script` in the page as the body of a JavaScript function, and return its result."""
        response = self.cdp(
            "Runtime.evaluate",
            expression=f"(() => {{ {script} }})()",
            returnByValue=True,
            awaitPromise=True,
        )
        assert "exceptionDetails" not in response, response["exceptionDetails"]
        return response["result"].get("value")

    def until(self, script: str) -> Any:
        """Run `script` repeatedly until its result is truthy, and return that result.

        Raise AssertionError if that takes more than a minute.
        """
        deadline, result = time.monotonic() + 60, None
        while not result and time.monotonic() < deadline:
            try:
                result = self.js(script)
            except AssertionError as error:  # The script fails if it runs during a navigation.
                if "navigated" not in str(error):
                    raise
            time.sleep(0 if result else 0.05)
        assert result, script
        return result

    def point(self, x: float, y: float, click: bool = False) -> None:
        """Move the mouse to (x, y), and click if `click` is true.

        The pauses imitate a person, because plotly.js checks the position at most every 50 ms.
        """
        self._mouse("mouseMoved", round(x) - 3, round(y))
        time.sleep(0.03)
        self._mouse("mouseMoved", round(x), round(y))
        if click:
            time.sleep(0.15)
            self._mouse("mousePressed", round(x), round(y), button="left", clickCount=1)
            time.sleep(0.1)
            self._mouse("mouseReleased", round(x), round(y), button="left", clickCount=1)

    def drag(self, *points: tuple[float, float]) -> None:
        """Press the mouse at the first point, move it through the others, and release it."""
        (x, y), *others = points
        self._mouse("mouseMoved", round(x), round(y))
        self._mouse("mousePressed", round(x), round(y), button="left", clickCount=1)
        for x, y in others:
            self._mouse("mouseMoved", round(x), round(y), button="left", buttons=1)
        self._mouse("mouseReleased", round(x), round(y), button="left", clickCount=1)

    def press(self, *keys: str) -> None:
        """Press the keys in order. Each key is a character or a name such as `Enter`."""
        codes = {"Enter": 13, "Escape": 27, "ArrowLeft": 37, "ArrowRight": 39, "Tab": 9}
        for key in keys:
            text = {"Enter": "\r"}.get(key, key if len(key) == 1 else "")
            code = codes.get(key, 0)
            self.cdp(
                "Input.dispatchKeyEvent",
                type="keyDown",
                key=key,
                text=text,
                windowsVirtualKeyCode=code,
            )
            self.cdp("Input.dispatchKeyEvent", type="keyUp", key=key, windowsVirtualKeyCode=code)

    def size(self, width: int, height: int) -> None:
        """Resize the window. A width below 500 pixels emulates a phone."""
        self.cdp(
            "Emulation.setDeviceMetricsOverride",
            width=width,
            height=height,
            deviceScaleFactor=1,
            mobile=width < 500,
        )

    def _mouse(self, kind: str, x: int, y: int, **more: Any) -> None:
        self.cdp("Input.dispatchMouseEvent", type=kind, x=x, y=y, **more)

    def middle(self, script: str) -> tuple[float, float]:
        """Scroll to the element that a JavaScript expression selects, and return its centre."""
        x, y = self.js(
            f"const e = {script}; e.scrollIntoView({{block: 'center'}}); const r = e.getBoundingClientRect();"
            "return [r.x + r.width / 2, r.y + r.height / 2]"
        )
        return x, y

    def errors(self) -> list[str]:
        """Return the page's uncaught exceptions and the errors in the browser's log."""
        thrown = [
            event["params"]["exceptionDetails"]["text"]
            for event in self.seen
            if event.get("method") == "Runtime.exceptionThrown"
        ]
        logged = [
            event["params"]["entry"]
            for event in self.seen
            if event.get("method") == "Log.entryAdded"
        ]
        return thrown + [entry["text"] for entry in logged if entry["level"] == "error"]

    def screenshot(self, path: str | Path, x: float, y: float, width: float, height: float) -> None:
        """Save a rectangle of the page as a PNG. The rectangle may lie outside the window."""
        clip = {"x": x, "y": y, "width": width, "height": height, "scale": 1}
        Path(path).write_bytes(
            base64.b64decode(
                self.cdp("Page.captureScreenshot", captureBeyondViewport=True, clip=clip)["data"]
            )
        )


@contextmanager
def open_browser(*flags: str) -> Iterator[Browser]:
    """Start a headless Chromium with extra `flags`, and terminate it when the context exits."""
    assert CHROMIUM is not None
    (child_commands, commands), (responses, child_responses) = os.pipe(), os.pipe()
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as profile:
        shell = f'exec "$0" "$@" 3<&{child_commands} 4>&{child_responses}'
        arguments = [
            "bash",
            "-c",
            shell,
            CHROMIUM,
            *FLAGS,
            *flags,
            f"--user-data-dir={profile}",
            "--remote-debugging-pipe",
            "about:blank",
        ]
        with subprocess.Popen(
            arguments,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            pass_fds=(child_commands, child_responses),
        ) as process:
            os.close(child_commands)
            os.close(child_responses)
            try:
                yield Browser(commands, responses)
            finally:
                process.terminate()
                os.close(commands)
                os.close(responses)
