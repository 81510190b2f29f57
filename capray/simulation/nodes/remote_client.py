"""A client on a machine of its own: it asks what all clients ask, and its library picks the server.

Decides: what the history says of the server: the one that was asked last; that each try of a
transaction is an operation of its own, which no deadline ends.
May not know: how a library chooses.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from capray.clients.base import Library
from capray.clients.transactions.application import Application, TransactionAttempt
from capray.clients.transactions.programs import parse_transaction_request
from capray.clients.transactions.workload import generate_on_call_rounds, generate_transactions
from capray.record.record import Operation
from capray.replica.monotonic_clock import NEVER_US
from capray.scenario.latency.distributions import Exponential, inverse_cdf_table
from capray.scenario.workload import TRANSACTS
from capray.simulation.nodes.client import Client


class RemoteClient(Client):
    """A client whose operations name the server that was asked, and the client itself."""

    library: Library

    def first(self) -> int:
        """When the first request is due. Transactions that block pause at random, so that clients
        do not keep step; doctors begin together."""
        library, load = self.library, self.workload
        if isinstance(library, Application) and load.rate:
            if library.settings.work == "on_call":
                return self.even_gap
            if load.arrivals == "blocking":
                self.gaps = inverse_cdf_table(Exponential(1_000_000 / load.rate))
        return super().first()

    def requests(self) -> Iterator[tuple[str, str, Any, int]]:
        """All that is asked: of an application, transactions."""
        library, usual = self.library, super().requests()
        if not isinstance(library, Application):
            return usual
        client, how = self.node - library.nodes, library.settings
        if how.work == "on_call":
            return generate_on_call_rounds(client, self.even_gap, how.together_us, self.stream)
        return generate_transactions(how, client, self.keys, usual, self.stream)

    def begin(self, now: int, f: str, key: str, value: Any, final: bool = False) -> int:
        """An operation is invoked. A transaction goes on for as long as its application waits."""
        request = super().begin(now, f, key, value, final)
        if f in TRANSACTS:
            self.open[request].deadline = NEVER_US
        return request

    def finish(
        self, now: int, request: int, outcome: str, result: object, error: str | None
    ) -> bool:
        """An operation ends; note who was asked."""
        if not super().finish(now, request, outcome, result, error):
            return False
        operation, library = self.history[-1], self.library
        if operation.f in TRANSACTS and isinstance(library, Application):
            one = library.tries.pop(request)
            library.forget(request)
            if one.again is not None:
                one.again.request = self.begin(now, operation.f, "", None)
                library.tries[one.again.request] = one.again
            self._describe(operation, one, now)
            return True
        if operation.f == "update":  # in a history's terms: what it was based on stands in it
            operation.f = "cas" if self.library.checks else "write"
            read = (
                result if outcome == "ok" or result is not None else self.library.read.get(request)
            )
            if self.library.checks:
                operation.value = [read, operation.value]
                operation.result = None
            else:
                operation.result = read
        self._name(operation, self.library.forget(request))
        return True

    def unfinished(self, now: int) -> list[Operation]:
        """The operations still open, as a history that ends `now` shows them."""
        found, library = super().unfinished(now), self.library
        for request, operation in zip(self.open, found):
            if operation.f in TRANSACTS and isinstance(library, Application):
                # the application of a machine that stands still has not heard of it
                one = library.tries.get(request) or TransactionAttempt(
                    request,
                    parse_transaction_request(operation.f, str(operation.key), operation.value, 0),
                    0,
                    -1,
                )
                self._describe(operation, one, now)
            else:
                self._name(operation, library.asked.get(request))
        return found + [self._news(*news) for news in library.news]

    def _describe(self, operation: Operation, one: TransactionAttempt, now: int) -> None:
        """Write a try into its operation. Without a COMMIT nothing was done."""
        if operation.type == "info" and not one.may_be_done:
            operation.type, operation.complete = "fail", now
        operation.f, operation.key = "txn", None
        operation.value, operation.result = one.told(now), list(one.steps)
        operation.deadline = operation.invoke + self.deadline_us
        self._name(operation, one.server)

    def _news(self, at: int, f: str, key: str, why: str) -> Operation:
        """The user was told that it does not hold a lock any more, or does again."""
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

    def _name(self, operation: Operation, server: int | None) -> None:
        operation.node = server
        operation.session = self.node - self.library.nodes
