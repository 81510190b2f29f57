"""A node actor's turn: it gets its orders, and answers.

Decides: how bytes travel between the network actor and its node actors.
May not know: what they say.
- On one machine they travel over Unix sockets. An actor that waits for its turn sleeps; one in a
  compiled graph of Ray 2.60 burns a third of a core meanwhile.
- Between machines a turn is a plain call of the actor: it needs no port but Ray's own, and a
  machine's death ends it at once.
"""

from __future__ import annotations

import os
import shutil
import socket
import struct
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final

import ray
from ray.exceptions import GetTimeoutError, RayError, RayTaskError

from capray.engines.ray_cluster import current_machine

# a turn on a heavily loaded machine may take minutes; a dead actor is noticed at once all the same
PATIENCE_S: Final = 3600.0
ALIVE_WITHIN_S: Final = 60.0
LOOK_EVERY_S: Final = 1.0  # for actors that died before they were joined
LONGEST_PATH: Final = 100  # of a Unix socket, bytes (Linux: 107)
# At most this many node actors of one machine run at once, which fills a fleet's two CPUs. The other
# node actors collect orders meanwhile, so that their turns are fewer and larger.
AT_ONCE: Final = 2
LENGTH: Final = struct.Struct("!Q")  # of what follows it on a line


class HostsDied(Exception):
    """At least one node actor is dead: whatever its orders were, they are lost."""


@contextmanager
def _noticing_deaths() -> Iterator[None]:
    """An actor's death becomes HostsDied; an error of ours goes on as it is."""
    try:
        yield
    except RayTaskError:
        raise
    except RayError as error:
        raise HostsDied from error


def open_channel(hosts: list[Any], ray_calls: bool = False) -> Carrier:
    """What carries orders to these node actors.  Raises HostsDied."""
    with _noticing_deaths():
        machines = ray.get([host.machine.remote() for host in hosts], timeout=PATIENCE_S)
    on_one_machine = set(machines) == {current_machine()}
    use_sockets = on_one_machine and hasattr(socket, "AF_UNIX") and not ray_calls
    channel = UnixSockets(hosts) if use_sockets else RayCallChannel(hosts)
    channel.machines = machines
    return channel


class RayCallChannel:
    """Plain calls of node actors, wherever they are."""

    def __init__(self, hosts: list[Any]) -> None:
        self.hosts = hosts
        self.machines: list[str] = []  # Ray's id of the machine of each node actor
        self.at_once = len(hosts)  # actors that may be busy
        self.calls: dict[int, Any] = {}

    def ask(self, host: int, orders: bytes) -> None:
        """Send an actor that is not busy its orders.  Raises HostsDied."""
        self.calls[host] = self.hosts[host].serve.remote(orders)

    def answer(self, host: int) -> bytes:
        """Wait for a busy actor's answer.  Raises HostsDied."""
        with _noticing_deaths():
            return bytes(ray.get(self.calls.pop(host), timeout=PATIENCE_S))

    def close(self) -> None:
        """Afterwards the actors answer plain calls again."""


class FramedSocket:
    """One end of a Unix socket, which carries whole messages."""

    def __init__(self, end: socket.socket) -> None:
        self.end = end
        self.reader = open(end.fileno(), "rb", 1 << 16, closefd=False)  # noqa: SIM115 (see `close`)

    def send(self, message: bytes) -> None:
        """Raises OSError where the other end is closed."""
        self.end.sendall(LENGTH.pack(len(message)) + message)

    def receive(self) -> bytes:
        """The next message. Raises EOFError where the other end is closed."""
        head = self.reader.read(LENGTH.size)
        length = LENGTH.unpack(head)[0] if len(head) == LENGTH.size else 1
        message = self.reader.read(length)
        if len(message) < length:
            raise EOFError
        return message

    def close(self) -> None:
        """The other end reads that there is no more."""
        self.reader.close()
        self.end.close()


def _wake_without_pushing() -> None:
    """A thread that is sent something no longer takes the processor from its sender, who has more to
    send: on two cores that saves an eighth of the time. Only Linux has this."""
    with suppress(AttributeError, OSError):
        if os.sched_getscheduler(0) == os.SCHED_OTHER:
            os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))


def connect_framed_socket(path: str) -> FramedSocket:
    """A line to who listens at `path`."""
    _wake_without_pushing()
    with socket.socket(socket.AF_UNIX) as end:
        end.connect(path)
        return FramedSocket(end.dup())


class UnixSockets(RayCallChannel):
    """A Unix socket to each of some node actors, all on this machine. While they stand, the actors
    answer nothing else."""

    def __init__(self, hosts: list[Any]) -> None:
        """Join them.  Raises HostsDied."""
        super().__init__(hosts)
        _wake_without_pushing()
        self.at_once = AT_ONCE
        self.serving: list[Any] = []
        self.lines: list[FramedSocket] = []
        folder = _private_folder()
        try:
            with socket.socket(socket.AF_UNIX) as door:
                door.bind(str(folder / "s"))
                door.listen()
                door.settimeout(LOOK_EVERY_S)
                for host in hosts:
                    self.serving.append(host.attend.remote(str(folder / "s")))
                    self.lines.append(self._join(door))
        finally:
            shutil.rmtree(folder, ignore_errors=True)

    def _join(self, door: socket.socket) -> FramedSocket:
        """The line to the actor that was asked to come."""
        while True:
            try:
                end = door.accept()[0]
            except TimeoutError:
                self._raise_if_dead()
                continue
            end.settimeout(None)
            return FramedSocket(end)

    def _raise_if_dead(self, wait_s: float = 0.0) -> None:
        """No actor stops attending by itself: what ended one is an error of ours, or its death."""
        over, _ = ray.wait(self.serving, timeout=wait_s)
        with _noticing_deaths():
            ray.get(over)

    def _death(self) -> HostsDied:
        """What to raise where a line is closed."""
        self._raise_if_dead(ALIVE_WITHIN_S)
        return HostsDied()

    def ask(self, host: int, orders: bytes) -> None:
        """Send an actor that is not busy its orders.  Raises HostsDied."""
        try:
            self.lines[host].send(orders)
        except OSError as error:
            raise self._death() from error

    def answer(self, host: int) -> bytes:
        """Wait for a busy actor's answer.  Raises HostsDied."""
        try:
            return self.lines[host].receive()
        except (OSError, EOFError) as error:
            raise self._death() from error

    def close(self) -> None:
        """Take the sockets down: the actors answer plain calls again."""
        for line in self.lines:
            line.close()


Carrier = RayCallChannel | UnixSockets


def _private_folder() -> Path:
    """A new folder that only this user may enter, with a path short enough for a socket's."""
    folder = Path(tempfile.mkdtemp(prefix="capray-"))
    if len(bytes(folder)) + 2 <= LONGEST_PATH:
        return folder
    folder.rmdir()
    return Path(tempfile.mkdtemp(prefix="capray-", dir="/tmp"))


def probe_actors(hosts: list[Any]) -> list[bool]:
    """Which of these actors still answer (no socket may stand to them)."""
    out = []
    for call in [host.process_id.remote() for host in hosts]:
        try:
            ray.get(call, timeout=ALIVE_WITHIN_S)
            out.append(True)
        except (RayError, GetTimeoutError):
            out.append(False)
    return out
