"""The owner of this process's connection to Ray, of which Ray allows only one.

`CONNECTION` knows whether capray or the user's program has made the connection, and which engines
use it. From that, it decides whether a request for an address keeps the connection, replaces it or
is refused. `ray_cluster.py` makes the connections.
"""

import threading
from collections.abc import Callable, Sized
from typing import Protocol
from weakref import WeakSet

import ray

from capray.errors import InputError, print_note, refused_because
from capray.ray_actors.cluster.client_link import PING_TIMEOUT_S, ClientLink
from capray.ray_actors.cluster.cluster_identity import connected_address, names_connected_cluster
from capray.ray_actors.cluster.head_watch import exit_if_head_node_goes_silent
from capray.ray_actors.cluster.ray_address import LOCAL_ADDRESS, resolve_address
from capray.ray_actors.cluster.ray_internals import current_client, has_started_head

OWN_INIT_REMEDY = "Call ray.shutdown() and ray.init() again"


class Session(Protocol):
    """An engine's use of the connection, which `RaySession` implements."""

    show_status: Callable[[str], None] | None
    stored_rows: Sized | None


class RayConnection:
    """What capray knows about the connection, which the user's program can replace at any time."""

    def __init__(self) -> None:
        self.sessions: WeakSet[Session] = WeakSet()
        self.interactive_trials: WeakSet[object] = WeakSet()
        self.link: ClientLink | None = None  # This exists while a session uses `ray://`.
        # This lock is held during Ray's shutdown, because a Ray call would then restart Ray.
        self.shutdown_lock = threading.Lock()
        self._own: object = None  # The identity of the latest connection that capray has made.
        self._own_address = ""

    def _identify(self) -> object:
        """Return a value that identifies the present connection, or None if there is no connection.

        This sends nothing over the network.
        """
        with self.shutdown_lock:
            if (client := current_client()) or not ray.is_initialized():
                return client
            context = ray.get_runtime_context()
            return context.gcs_address, context.get_job_id()

    @property
    def is_own(self) -> bool:
        """Whether capray has made the present connection."""
        return self._own is not None and self._own == self._identify()

    @property
    def is_private(self) -> bool:
        """Whether capray has started the connected Ray itself, on this machine."""
        return self._own_address == LOCAL_ADDRESS and self.is_own

    @property
    def is_in_use(self) -> bool:
        """Whether an open engine or an interactive trial needs the connection."""
        return bool(self.sessions or self.interactive_trials)

    @property
    def renewable_address(self) -> str:
        """The connection's address if capray may close and reopen the connection, or else "".

        capray may do so if it has made the connection and nothing uses the connection any more.
        """
        return self._own_address if self.is_own and not self.is_in_use else ""

    def cluster_address(self) -> str:
        """Return the address of the connected Ray cluster.

        The result is "" if there is no connection, or if this process has started that Ray itself.
        """
        return "" if self._identify() is None or has_started_head() else connected_address()

    def adopt(self, address: str) -> None:
        """Note that capray has just connected to `address`, and begin to watch the head node."""
        identity = self._own = self._identify()
        self._own_address = address
        self.sessions.clear()  # These have lost their actors with the previous connection.
        self.interactive_trials.clear()
        self._close_link()
        if current_client() is None:
            threading.Thread(
                target=exit_if_head_node_goes_silent,
                args=(
                    connected_address(),
                    lambda _: self._identify() == identity,
                    self._report_silence,
                    self._describe_stored_trials,
                    self.shut_down_in_background,
                ),
                daemon=True,
            ).start()

    def serves(self, address: str | None) -> bool:
        """Return whether this process is already connected to the cluster at `address`.

        If `address` is None, any live connection counts. If the result is false, the caller may
        call `shut_down` and connect again. Raises InputError if a new connection is needed, but the
        present one is still in use or belongs to the user's program.
        """
        if self._identify() is None:
            return False
        if (client := current_client()) and client.has_ended:
            if not self.is_own:
                raise InputError(
                    f"engine: Your program's connection to {connected_address()} has been lost. "
                    f"{OWN_INIT_REMEDY}."
                )
            return False
        target = resolve_address(address)
        if address is None or (target == self._own_address and self.is_own):
            return True
        if names_connected_cluster(target):
            if target == "auto" and self.is_private:
                print_note("This machine belongs to no other Ray cluster, so the trials run on it.")
            return True
        if self.renewable_address:
            return False
        cluster = self.cluster_address()
        place = f"the Ray cluster at {cluster}" if cluster else "a Ray on this machine"
        if self.is_own:
            reason = f"another sweep or an open Cluster still uses {place}. Close that one first"
        else:
            reason = f"your program has connected to {place} itself. Call ray.shutdown() first"
        raise refused_because("address", address, f"{reason}, or leave out the address.")

    def shut_down(self) -> None:
        """End the connection if capray has made it."""
        if self.is_own:
            if (client := current_client()) and not client.ping(PING_TIMEOUT_S):
                client.abort()
            self.shutdown_lock.acquire()
            self._shut_down_and_release_lock()

    def shut_down_in_background(self) -> None:
        """Start a thread that closes the connection, if capray has made it and no longer uses it.

        A `ray://` connection stays open.
        """
        if self.renewable_address and current_client() is None:
            self.shutdown_lock.acquire()
            threading.Thread(target=self._shut_down_and_release_lock).start()

    def _shut_down_and_release_lock(self) -> None:
        try:
            ray.shutdown()
        finally:
            self.shutdown_lock.release()

    def add_session(self, session: Session) -> None:
        """Register `session` as a user of the connection, until `remove_session` is called.

        The link of a `ray://` connection is watched while any session is registered.
        """
        self.sessions.add(session)
        if self.link is None and (client := current_client()):
            self.link = ClientLink(client, self.is_own, self._report_silence)

    def remove_session(self, session: Session, error: BaseException | None = None) -> None:
        """Unregister `session` as a user of the connection.

        `error` is the exception that ended the session, if any. Raises InputError if a lost
        `ray://` link has caused that exception.
        """
        try:
            if self.link and isinstance(error, Exception) and self.link.explains(error):
                raise self._give_up(self.link) from None
        finally:
            self.sessions.discard(session)
            if not self.sessions:
                self._close_link()

    def _give_up(self, link: ClientLink) -> InputError:
        if link.may_abort:
            link.client.abort()  # The next sweep then makes a new connection.
        return InputError(
            f"engine: The link to the Ray cluster at ray://{link.client.address} was lost. "
            + self._describe_stored_trials()
            + ("" if link.may_abort else f" {OWN_INIT_REMEDY} first.")
        )

    def _close_link(self) -> None:
        link, self.link = self.link, None
        if link is not None:
            link.close()

    def _report_silence(self, seconds: float) -> None:
        for session in list(self.sessions):
            if session.show_status is not None:
                session.show_status(f"waiting for the cluster (silent for {seconds:.0f} s)")

    def _describe_stored_trials(self) -> str:
        counts = [len(it.stored_rows) for it in list(self.sessions) if it.stored_rows is not None]
        if not counts:
            return "Run the same command again when the cluster is reachable."
        trials = "1 trial is" if sum(counts) == 1 else f"{sum(counts)} trials are"
        return f"{trials} stored, and the same command or notebook cell resumes the sweep."


CONNECTION = RayConnection()
