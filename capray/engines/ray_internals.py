"""Adjust how Ray starts, where `ray.init` has no option for it.

This is the only module that uses Ray's private names. It looks them up when Ray starts, so that a
newer Ray without them cannot break the import of capray.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pkgutil import resolve_name
from typing import Any

import ray

from capray.errors import invalid_value

NODE_CLASS = "ray._private.node:Node"
TOKEN_SETUP = "ray._private.authentication.authentication_token_setup"


@contextmanager
def omit_unused_ray_processes() -> Iterator[None]:
    """Keep a Ray head node that starts during the block from starting two processes.

    Without a dashboard, the API server runs only Ray's usage reporter, which sends requests to the
    metadata services of three cloud providers even if reporting is disabled (`UsageStatsHead.run`
    in Ray 2.60). The log monitor spends CPU time on forwarding the workers' output, which capray
    does not show.

    Raises:
        InputError: The installed Ray starts its API server in a way that capray does not know.
    """
    if _find(f"{NODE_CLASS}.start_api_server") is None:
        accepted = (
            "a version that capray can start without its usage reporter, such as 2.61; "
            "--engine local runs without Ray"
        )
        raise invalid_value("ray", ray.__version__, accepted)
    with (
        _replaced(NODE_CLASS, "start_api_server", _do_nothing),
        _replaced(NODE_CLASS, "start_log_monitor", _do_nothing),
    ):
        yield


@contextmanager
def keep_own_sigterm() -> Iterator[None]:
    """Keep `ray.init` from replacing this program's handler of SIGTERM, if the program has one.

    Ray's handlers print a native stack trace, abort, and leave Ray's agents running.
    """
    with ExitStack() as stack:
        if callable(signal.getsignal(signal.SIGTERM)):
            stack.enter_context(_replaced("ray._private.utils", "set_sigterm_handler", _do_nothing))
            stack.enter_context(
                _replaced("ray._private.ray_constants", "RAY_DISABLE_FAILURE_SIGNAL_HANDLER", True)
            )
        yield


@contextmanager
def keep_token_private() -> Iterator[None]:
    """Let only the user read an authentication token that Ray creates during the block.

    Before version 2.61, Ray lets every user of the machine read `~/.ray/auth_token`.
    """
    save_token = _find(f"{TOKEN_SETUP}:generate_and_save_token")

    def save_private_token() -> None:
        umask = os.umask(0o077)
        try:
            save_token()
        finally:
            os.umask(umask)

    with _replaced(TOKEN_SETUP, "generate_and_save_token", save_private_token):
        yield


def _find(name: str) -> Any:
    """Return the object that `module:attribute` names, or None if this Ray lacks it."""
    try:
        return resolve_name(name)
    except (ImportError, AttributeError):
        return None


@contextmanager
def _replaced(owner_name: str, attribute: str, value: object) -> Iterator[None]:
    """Replace an attribute of a module or class during the block, if this Ray has it."""
    owner = _find(owner_name)
    with ExitStack() as stack:
        if hasattr(owner, attribute):
            stack.callback(setattr, owner, attribute, getattr(owner, attribute))
            setattr(owner, attribute, value)
        yield


def _do_nothing(*args: object, **kwargs: object) -> None:
    pass
