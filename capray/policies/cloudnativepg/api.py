"""The messages of the Kubernetes API and of the instances' status port, and their clients.

Every response of the API server carries the whole `ClusterState`, and the API server also sends
each change to all nodes, which stands for the watches of the instance managers and of kube-proxy.
"""

from collections.abc import Callable
from typing import Any

from capray.policies.common.generator_threads import Thread, Threads, Wait
from capray.policies.postgres.wal import Entry, Fork
from capray.replica import RESPONSE, Message, Replica, messages_in

NOBODY, PENDING = -1, -2  # PENDING is the target primary while the operator chooses a standby.
REQUEST_TIMEOUT_US = 10_000_000  # the kubelet's limit for one renewal of its node's lease


class ClusterState(Message, frozen=True):
    """The objects of the API server that the nodes read.

    Attributes:
        version: A number that rises with every change other than a renewal of the lease.
        current: status.currentPrimary of the `Cluster`.
        target: status.targetPrimary, which may be PENDING.
        endpoint: The node to which the Service `-rw` leads, or NOBODY.
        ready: The nodes whose pods are ready and are not being deleted.
        holder: The holder of the primary's lease, or NOBODY.
        renewals: The number of writes to the lease.
    """

    version: int
    current: int
    target: int
    endpoint: int
    ready: tuple[int, ...]
    holder: int
    renewals: int = 0


class ApiRequest(Message, frozen=True):
    """A call of the API server. `ControlPlane.verbs` gives each verb its meaning."""

    id: int
    verb: str
    arguments: tuple[Any, ...] = ()


class ApiResponse(Message, frozen=True):
    """The response to an `ApiRequest`. `refusal` is empty if the call succeeded."""

    kind = RESPONSE
    id: int
    state: ClusterState
    refusal: str = ""


class Inspect(Message, frozen=True):
    """A request for an instance's status. pg_rewind also asks for the WAL."""

    id: int
    with_wal: bool = False


class InstanceStatus(Message, frozen=True):
    """The response to `Inspect`. The instance manager also responds if its server is down."""

    kind = RESPONSE
    id: int
    is_running: bool
    is_primary: bool
    received: int
    replayed: int
    has_receiver: bool
    wal: tuple[int, tuple[Fork, ...], tuple[Entry, ...]] | None = None


MESSAGES = messages_in(__name__)


def api_connection_name(node: int) -> str:
    """Return the name of the connection on which `node` calls and watches the API server."""
    return f"api of {node}"


def status_connection_name(node: int) -> str:
    """Return the name of the connection on which `node` asks instances for their status."""
    return f"status for {node}"


class Caller:
    """Blocking requests for the threads of one node."""

    def __init__(self, owner: Replica, threads: Threads, api_node: int) -> None:
        self.owner = owner
        self.threads = threads
        self.api_node = api_node
        self.last_id = 0
        self.waiting: dict[int, tuple[int, str]] = {}  # the peer and connection of each request

    def call(
        self, verb: str, *arguments: Any, timeout_us: int = REQUEST_TIMEOUT_US
    ) -> Thread[ApiResponse | None]:
        """Call the API server. Return None if the call times out or its connection ends."""
        route = self.api_node, api_connection_name(self.owner.node)
        response: ApiResponse | None = yield from self._request(
            route, lambda number: ApiRequest(number, verb, arguments), timeout_us
        )
        return response

    def inspect(
        self, node: int, timeout_us: int, with_wal: bool = False
    ) -> Thread[InstanceStatus | None]:
        """Ask the instance manager on `node` for its status. Return None if it does not respond."""
        route = node, status_connection_name(self.owner.node)
        status: InstanceStatus | None = yield from self._request(
            route, lambda number: Inspect(number, with_wal), timeout_us
        )
        return status

    def _request(
        self, route: tuple[int, str], build: Callable[[int], Message], timeout_us: int
    ) -> Thread[Any]:
        self.last_id = number = self.last_id + 1
        self.waiting[number] = route
        self.owner.send_named(*route, build(number))
        response = yield Wait(("response", number), timeout_us)
        del self.waiting[number]
        if response is None:  # The next request reconnects, and does not wait for TCP's backoff.
            self.owner.close_named(*route)
        return response or None

    def on_response(self, src: int, response: ApiResponse | InstanceStatus) -> None:
        """Pass a response to the thread that waits for it."""
        self.threads.tell(("response", response.id), response)

    def lost(self, peer: int, name: str) -> None:
        """Fail the requests whose connection was refused or has ended."""
        for number in [n for n, route in self.waiting.items() if route == (peer, name)]:
            self.threads.tell(("response", number), False)
