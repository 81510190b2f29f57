"""Policies that fail, to check that a failed trial does not stop the other trials of a sweep."""

import os
import signal

from capray.policies.abd.replica import Abd


class Failing(Abd):
    name = "failing"

    def on_request(self, request):
        if request.id == 3:
            # A test of sweeps expects the error to name the next line by its number, 15.
            raise RuntimeError("the third request is too much")
        super().on_request(request)


class Endless(Abd):
    """A policy whose request handler never returns."""

    name = "endless"

    def on_request(self, request):
        while request.id == 3:
            pass
        super().on_request(request)


class Storm(Abd):
    """A policy that keeps setting a timer with no delay, so that simulated time never advances."""

    name = "storm"

    def on_request(self, request):
        if request.id == 3:
            self.set_timer("again", 0)
        super().on_request(request)

    def on_timer(self, name):
        if name == "again":
            self.set_timer("again", 0)
        else:
            super().on_timer(name)


class Deadly(Abd):
    """A policy that kills its own process, as the kernel does when memory runs out.

    It does so only if the environment variable `CAPRAY_TEST_DEADLY` is set.
    """

    name = "deadly"

    def on_request(self, request):
        if request.id == 3 and os.environ.get("CAPRAY_TEST_DEADLY"):
            os.kill(os.getpid(), signal.SIGKILL)
        super().on_request(request)


class Unconstructable(Abd):
    """A policy whose constructor raises an exception on node 1, before the trial begins."""

    name = "unconstructable"

    def __init__(self, node, *others):
        if node == 1:
            raise RuntimeError("node 1 cannot be built")
        super().__init__(node, *others)
