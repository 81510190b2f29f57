"""This library models a Java application that runs transactions through pgjdbc 42.7.

A scenario with transactions uses this library for clients with `library = "jdbc"`. The transactions
and retries are those of the `transactions` library, and the choice of hosts and the timeouts are
those of the `jdbc` library.

Simplifications:

- The kernel always sends TCP keepalive probes, as with `tcpKeepAlive=true`.
- The simplifications of the `jdbc` and `transactions` libraries apply too.
"""

from typing import Any, ClassVar, Literal

from capray.policies.clients.base import Time
from capray.policies.clients.jdbc import ConnectTimeouts, Jdbc, JdbcVersion, Pause
from capray.policies.clients.libpq import Libpq
from capray.policies.clients.transactions.application import Application
from capray.policies.clients.transactions.settings import ApplicationSettings
from capray.replica.messages import Request


class JdbcApplicationSettings(ApplicationSettings, frozen=True, kw_only=True):
    """Settings of pgjdbc, in addition to those of an application with transactions.

    target_server_type: Which servers the client accepts. pgjdbc calls it targetServerType, and its
        default is `any`. The default here, `primary`, was chosen for capray because it is usual for
        applications that list several hosts.
    connect_timeout: The time allowed for the TCP handshakes of a new connection. All hosts share
        this time, except in version 42.7.10, which gives it to each host. pgjdbc calls it
        connectTimeout. The default is 10 s.
    socket_timeout: How long the client waits for a response before it closes the connection, even
        if the query waits for a lock. pgjdbc calls it socketTimeout. The default is 0, which means
        no limit.
    host_recheck: How long the client skips a host that was unreachable or not the primary. pgjdbc
        calls it hostRecheckSeconds. The default is 10 s.
    version: The pgjdbc release. 42.7.11 also stands for later releases, and 42.7.10 for earlier
        releases. If a host accepts the connection but does not respond, 42.7.10 skips the host
        after 5 s, whereas 42.7.11 reconnects without TLS and keeps waiting. The default, 42.7.11,
        was chosen for capray.
    """

    target_server_type: Literal["primary", "any"] = "primary"
    connect_timeout_us: Time = 10_000_000
    socket_timeout_us: Pause = 0
    host_recheck_us: Pause = 10_000_000
    version: JdbcVersion = "42.7.11"


class JdbcApplication(Application, Jdbc):
    """A Java application with one session for transactions and one for single reads and writes."""

    name = "jdbc-transactions"
    claims = (
        "The application runs one transaction at a time. It connects to the database through "
        "pgjdbc."
    )
    Settings: ClassVar[Any] = JdbcApplicationSettings
    settings: JdbcApplicationSettings

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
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
            self.cancel_later(self._on_connect_timeout)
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

    def _proceed(self, values: Any = None) -> None:
        super()._proceed(values)
        if self.settings.socket_timeout_us and self.queue and self.queue[0].awaits:
            self.later(self.settings.socket_timeout_us, self._on_socket_timeout)

    def _on_socket_timeout(self) -> None:
        """Close the session if the last statement still has no response."""
        if self.queue and self.queue[0].awaits:
            self._close()
            self._broke_off(self.broken)
