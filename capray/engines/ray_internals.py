"""Adjust how Ray starts and ask about its state, where Ray has no public interface for that.

This is the only module that uses Ray's private names. It looks them up when Ray starts, so that a
newer Ray without them cannot break the import of capray.
"""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pkgutil import resolve_name
from typing import Any

import ray

from capray.errors import invalid_value

NODE_CLASS = "ray._private.node:Node"
TOKEN_SETUP = "ray._private.authentication.authentication_token_setup"
CONSTANTS = "ray._private.ray_constants"
SERVICES = "ray._private.services"
KEY_VALUE_STORE = "ray.experimental.internal_kv"
UV_RUN_VARIABLE = "RAY_ENABLE_UV_RUN_RUNTIME_ENV"
DRAINED_WHILE_IDLE = 4  # Ray's `DeathReason` for an idle machine that the autoscaler has removed.
FIND_NODE_TIMEOUT_S = 5  # `ray start` returns only when its node is up, so this need not be long.


class NoRayNodeHere(Exception):
    """The cluster's head has answered, but this machine runs none of the cluster's nodes."""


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
    if sys.platform == "win32":  # Ray's `set_sigterm_handler` handles Ctrl-Break there.
        handler = signal.getsignal(signal.SIGBREAK)
    else:
        handler = signal.getsignal(signal.SIGTERM)
    with ExitStack() as stack:
        if callable(handler):
            stack.enter_context(_replaced("ray._private.utils", "set_sigterm_handler", _do_nothing))
            stack.enter_context(_replaced(CONSTANTS, "RAY_DISABLE_FAILURE_SIGNAL_HANDLER", True))
        yield


@contextmanager
def keep_token_private() -> Iterator[None]:
    """Let only the user read an authentication token that Ray creates during the block.

    Before version 2.61, Ray lets every user of the machine read `~/.ray/auth_token`. On Windows, the
    file inherits the permissions of the home folder instead.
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


@contextmanager
def create_token_silently() -> Iterator[None]:
    """Hide the line that Ray logs if it creates an authentication token during the block.

    Ray's C++ code writes that line straight to standard error, before Ray has set up its logging.
    A failure to create the token is still raised as an exception.
    """
    ensure_token = _find("ray._private.worker:ensure_token_if_auth_enabled")

    def ensure_token_silently(*args: Any, **kwargs: Any) -> None:
        with open(os.devnull, "wb") as null_device, open(os.dup(2), "wb") as standard_error:
            os.dup2(null_device.fileno(), 2)
            try:
                ensure_token(*args, **kwargs)
            finally:
                os.dup2(standard_error.fileno(), 2)

    with _replaced("ray._private.worker", "ensure_token_if_auth_enabled", ensure_token_silently):
        yield


@contextmanager
def ignore_uv_run() -> Iterator[None]:
    """Keep `ray.init` from reacting to `uv run`, unless the user has set `UV_RUN_VARIABLE`.

    Ray would upload the whole working directory, refuse to start from a project's subfolder, and
    let uv build a new environment for the workers (`uv_runtime_env_hook.py`). Setting the variable
    here would be too late, because Ray reads it only when it is imported.
    """
    with ExitStack() as stack:
        if UV_RUN_VARIABLE not in os.environ:
            stack.enter_context(_replaced(CONSTANTS, UV_RUN_VARIABLE, False))
        yield


@contextmanager
def require_ray_node_on_this_machine() -> Iterator[None]:
    """Let `ray.init` raise NoRayNodeHere within seconds if this machine is not part of the cluster.

    A driver needs a node on its own machine. Ray would wait for one for a minute, and then report
    only that it failed to connect.
    """
    find_node = _find(f"{SERVICES}:get_node_to_connect_for_driver")

    def find_node_promptly(*args: Any, **kwargs: Any) -> Any:
        try:
            return find_node(*args, **kwargs | {"timeout_seconds": FIND_NODE_TIMEOUT_S})
        except RuntimeError as error:
            if "No node info found" in str(error):
                raise NoRayNodeHere from None
            return find_node(*args, **kwargs)  # A busy head gets Ray's usual time to answer.

    with _replaced(SERVICES, "get_node_to_connect_for_driver", find_node_promptly):
        yield


def is_ray_worker() -> bool:
    """Return whether this process is a Ray task or actor, and not a driver."""
    return bool(getattr(ray.get_runtime_context().worker, "mode", None) == ray.WORKER_MODE)


def store_on_head(key: str, value: bytes) -> None:
    """Store `value` in the head node's key-value store. Do nothing if this Ray has no such store."""
    if put := _find(f"{KEY_VALUE_STORE}:_internal_kv_put"):
        put(key, value, namespace="capray")


def read_from_head(prefix: str) -> list[bytes]:
    """Return the values that `store_on_head` has stored under keys that begin with `prefix`."""
    list_keys = _find(f"{KEY_VALUE_STORE}:_internal_kv_list")
    get = _find(f"{KEY_VALUE_STORE}:_internal_kv_get")
    keys = list_keys(prefix, namespace="capray") if list_keys and get else []
    return [get(key, namespace="capray") for key in keys]


def delete_from_head(prefix: str) -> None:
    """Delete the values that `store_on_head` has stored under keys that begin with `prefix`."""
    if delete := _find(f"{KEY_VALUE_STORE}:_internal_kv_del"):
        delete(prefix, del_by_prefix=True, namespace="capray")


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
