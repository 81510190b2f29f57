"""The workload and history of a remote client, which runs on its own host.

A remote client generates the same requests as a node's own client, but a client library
(`capray.policies.clients`) chooses the server. Each operation in the history names the last server that was
tried. Each attempt of a transaction is a separate operation, and the library decides whether the
deadline ends an attempt.
"""

from collections.abc import Iterator
from typing import Any

from capray.policies.clients.base import Library
from capray.policies.clients.transactions.application import Application, TransactionAttempt
from capray.policies.clients.transactions.programs import parse_transaction_request
from capray.policies.clients.transactions.workload import (
    generate_on_call_rounds,
    generate_transactions,
)
from capray.record.record import Operation
from capray.replica.monotonic_clock import NEVER_US
from capray.scenario.latency.distributions import Exponential, inverse_cdf_table
from capray.scenario.workload import ROWS_PER_TRANSACTION
from capray.simulation.nodes.client import Client


class RemoteClient(Client):
    """A client that runs on its own host and reaches the servers over the simulated network.

    Each of its operations in the history records both the client and the server that it used.
    """

    library: Library

    def first_request_time(self) -> int:
        """Return the time of the client's first request.

        Blocking transaction clients get random pauses, so that they do not run in lockstep. In the
        `on_call` workload, all clients start together.
        """
        library = self.library
        workload = self.workload
        if isinstance(library, Application) and workload.rate:
            if library.settings.work == "on_call":
                return self.even_gap
            if workload.arrivals == "blocking":
                self.gaps = inverse_cdf_table(Exponential(1_000_000 / workload.rate))
        return super().first_request_time()

    def generate_requests(self) -> Iterator[tuple[str, str, Any, int]]:
        """Return the client's requests, which are transactions if its library runs transactions."""
        library = self.library
        key_requests = super().generate_requests()
        if not isinstance(library, Application):
            return key_requests
        client = self.node - library.nodes
        settings = library.settings
        if settings.work == "on_call":
            return generate_on_call_rounds(client, self.even_gap, settings.together_us, self.stream)
        return generate_transactions(settings, client, self.keys, key_requests, self.stream)

    def begin(self, now: int, f: str, key: str, value: Any, final: bool = False) -> int:
        """Start an operation and return its request id. A transaction gets no deadline."""
        request = super().begin(now, f, key, value, final)
        if f in ROWS_PER_TRANSACTION:
            self.open[request].deadline = NEVER_US
        return request

    def finish(
        self, now: int, request: int, outcome: str, result: object, error: str | None
    ) -> bool:
        """Complete an operation and record its server. Returns False if it had already ended."""
        if not super().finish(now, request, outcome, result, error):
            return False
        operation = self.history[-1]
        library = self.library
        if outcome != "ok" and (request in library.unanswered or error in library.timeout_errors):
            self.unanswered.append(operation)
        if operation.f in ROWS_PER_TRANSACTION and isinstance(library, Application):
            attempt = library.tries.pop(request)
            library.forget(request)
            if attempt.again is not None:
                attempt.again.request = self.begin(now, operation.f, "", None)
                library.tries[attempt.again.request] = attempt.again
            self._copy_transaction_attempt_to_operation(operation, attempt, now)
            return True
        if operation.f == "update":  # Record an update as a cas or a write, with the value it read.
            operation.f = "cas" if self.library.checks else "write"
            read = (
                result if outcome == "ok" or result is not None else self.library.read.get(request)
            )
            if self.library.checks:
                operation.value = [read, operation.value]
                operation.result = None
            else:
                operation.result = read
        self._set_server_and_session(operation, self.library.forget(request))
        return True

    def snapshot_pending_operations(self, now: int) -> list[Operation]:
        """Return the operations to add to this client's history if the history ends at `now`.

        These are its pending operations and its notifications of lost or regained locks.
        """
        operations = super().snapshot_pending_operations(now)
        library = self.library
        for request, operation in zip(self.open, operations):
            if operation.f in ROWS_PER_TRANSACTION and isinstance(library, Application):
                # If the client is paused, its library has not seen the request yet.
                attempt = library.tries.get(request) or TransactionAttempt(
                    request,
                    parse_transaction_request(operation.f, str(operation.key), operation.value, 0),
                    0,
                    -1,
                )
                self._copy_transaction_attempt_to_operation(operation, attempt, now)
            else:
                self._set_server_and_session(operation, library.server_of_request.get(request))
        lock_changes = [self._build_lock_change_operation(*change) for change in library.news]
        return operations + lock_changes

    def _copy_transaction_attempt_to_operation(
        self, operation: Operation, attempt: TransactionAttempt, now: int
    ) -> None:
        """Fill in the history entry `operation` with the steps of one attempt at a transaction.

        If the client never sent COMMIT, an unknown outcome is recorded as a failure.
        """
        if operation.type == "info" and not attempt.may_be_done:
            operation.type = "fail"
            operation.complete = now
        operation.f = "txn"
        operation.key = None
        operation.value = attempt.history_value(now)
        operation.result = list(attempt.steps)
        operation.deadline = operation.invoke + self.deadline_us
        self._set_server_and_session(operation, attempt.server)

    def _build_lock_change_operation(self, at: int, f: str, key: str, why: str) -> Operation:
        """Build the operation that records that a client has lost or regained a lock."""
        client = self.node - self.library.nodes
        return Operation(
            process=self.node,
            f=f,
            key=key,
            value=None,
            result=None,
            invoke=at,
            complete=at,
            type="ok",
            error=why or None,
            session=client,
        )

    def _set_server_and_session(self, operation: Operation, server: int | None) -> None:
        operation.node = server
        operation.session = self.node - self.library.nodes
