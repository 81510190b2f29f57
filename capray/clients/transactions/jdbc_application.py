"""A Java application that runs transactions through pgjdbc.

A scenario with transactions uses this class for clients with `library = "jdbc"`. The transactions
are those of application.py, and the choice of hosts and the timeouts are those of
capray/clients/jdbc.py. The kernel sends TCP keepalives, as with `tcpKeepAlive=true`.
"""

from __future__ import annotations

from typing import Any, ClassVar, Literal

from capray.clients.base import Time
from capray.clients.jdbc import ConnectTimeouts, Jdbc, JdbcVersion, Pause
from capray.clients.libpq import Libpq
from capray.clients.transactions.application import Application
from capray.clients.transactions.settings import ApplicationSettings
from capray.replica.messages import Request


class JdbcApplicationSettings(ApplicationSettings, frozen=True, kw_only=True):
    """Settings of pgjdbc, in addition to those of an application with transactions.

    target_server_type: which servers the client accepts; targetServerType, pgjdbc: any; by choice
        primary
    connect_timeout: the time allowed for TCP connections, shared by all hosts (42.7.10: for each
        host); microseconds; connectTimeout, pgjdbc: 10 s
    socket_timeout: how long the client waits for a response before it closes the connection;
        microseconds, 0: no limit; socketTimeout, pgjdbc: 0
    host_recheck: how long the client skips a host that was unreachable or not the primary;
        microseconds; hostRecheckSeconds, pgjdbc: 10 s
    version: the release of pgjdbc, which decides the timeouts of a new connection; by choice:
        42.7.11
    """

    target_server_type: Literal["primary", "any"] = "primary"
    connect_timeout_us: Time = 10_000_000
    socket_timeout_us: Pause = 0
    host_recheck_us: Pause = 10_000_000
    version: JdbcVersion = "42.7.11"


class JdbcApplication(Application, Jdbc):
    """A Java application with one session for transactions and one for single reads and writes."""

    name = "jdbc-transactions"
    claims = "runs transactions, one at a time, on a pgjdbc connection"
    Settings: ClassVar[Any] = JdbcApplicationSettings
    settings: JdbcApplicationSettings

    def __init__(self, *given: Any) -> None:
        super().__init__(*given)
        self.session_timeouts: ConnectTimeouts | None = None  # None before the first host is tried

    @property
    def target(self) -> str:
        return "any" if self.settings.target_server_type == "any" else super().target

    def patience_us(self, request: Request) -> int:
        return self.settings.socket_timeout_us or Libpq.patience_us(self, request)

    def _session_hosts(self) -> list[int]:
        return list(self.without_recent_failures(super()._session_hosts()))

    def _begin(self) -> None:
        self.session_timeouts = None
        super()._begin()

    def _open_session(self, host: int) -> None:
        super()._open_session(host)
        if self.session_timeouts is None:
            self.session_timeouts = ConnectTimeouts(self.settings, self.elapsed)
        self.later(self.session_timeouts.tcp_timeout_us(self.elapsed), self._on_connect_timeout)

    def on_connected(self, peer: int, name: str = "") -> None:
        super().on_connected(peer, name)
        if self.session_timeouts and self.socket is not None and self.socket.name == name:
            self.never(self._on_connect_timeout)
            if timeout := self.session_timeouts.response_timeout_us(peer):
                self.later(timeout, self._on_connect_timeout)

    def _on_connect_timeout(self) -> None:
        host, timeouts = self.queue[0].server, self.session_timeouts
        if host is not None and timeouts and timeouts.fall_back_to_plaintext(host):
            self._close()
            self._open_session(host)
        else:
            self._skip_host()

    def _skip_host(self) -> None:
        if (host := self.queue[0].server) is not None:
            self.passed_at[host] = self.elapsed
        super()._skip_host()

    def _proceed(self, found: Any = None) -> None:
        super()._proceed(found)
        if self.settings.socket_timeout_us and self.queue and self.queue[0].awaits:
            self.later(self.settings.socket_timeout_us, self._on_socket_timeout)

    def _on_socket_timeout(self) -> None:
        """Close the session if the last statement still has no response."""
        if self.queue and self.queue[0].awaits:
            self._close()
            self._broke_off(self.broken)
