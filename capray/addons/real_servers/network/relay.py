"""Connect the nodes through a relay in Python that delays, loses and duplicates packets.

Each node gets a TUN device, and one thread of the network actor carries every IP packet from one
device to another. The relay samples latencies from the scenario's own distributions, and it needs
neither root nor the kernel module netem. The servers use the kernel's real TCP on top of the relay,
so a lost packet causes a real retransmission.
"""

import asyncio
import os
import selectors
import struct
import threading
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field

from capray.addons.real_servers import unix
from capray.addons.real_servers.database import address_of
from capray.addons.real_servers.network.namespaces import DEVICE, bring_up, call_in_network_of
from capray.addons.real_servers.requirements import TUN_DEVICE
from capray.replica.random_streams import Stream
from capray.scenario.latency.distributions import inverse_cdf_table
from capray.scenario.partition_shapes import Pairs
from capray.scenario.scenario import Scenario

DirectedLink = tuple[int, int]
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000  # These are from <linux/if_tun.h>.
LAST_BYTE_OF_DESTINATION = 19  # This is an offset in the IPv4 header.


@dataclass
class Impairment:
    """What one fault does to the packets on some links. The fields are those of `World.worsen`."""

    links: frozenset[DirectedLink]
    loss: float = 0.0
    delay_us: int = 0
    reordering: float = 0.0
    duplication: float = 0.0
    bandwidth: int = 0
    counts: Counter[str] = field(default_factory=Counter)
    busy_until_us: dict[DirectedLink, int] = field(default_factory=dict)


class PacketPath:
    """The model that decides whether and when each packet arrives. It does no I/O."""

    def __init__(self, scenario: Scenario, seed: int) -> None:
        self.link = link = scenario.link_used
        self.places = scenario.places
        self.stream = Stream(seed, "relay")
        self.latency = inverse_cdf_table(link.latency)
        self.between = {ends: inverse_cdf_table(times) for ends, times in link.pairs().items()}
        self.rules: dict[int, Impairment] = {}
        self.last_arrival_us: dict[DirectedLink, int] = {}

    def arrivals_us(self, link: DirectedLink, size: int, now_us: int) -> list[int]:
        """Return the arrival time of each copy of a packet. The list is empty if it is lost."""
        if self._happens(self.link.loss):
            return []
        copies = 2 if self._happens(self.link.duplication) else 1
        regions = max(1, len(self.link.regions))
        src, dst = self.places(*link)
        latency = self.between.get((src % regions, dst % regions), self.latency)
        arrival_us = now_us + self.link.distance_us(src, dst) + latency.drawn(self.stream.word())
        overtaken_for_us = 0
        for rule in (rule for rule in self.rules.values() if link in rule.links):
            if self._happens(rule.loss):
                rule.counts["dropped"] += 1
                return []
            if self._happens(rule.duplication):
                rule.counts["duplicated"] += 1
                copies = 2
            if rule.bandwidth:
                start_us = max(now_us, rule.busy_until_us.get(link, 0))
                rule.busy_until_us[link] = start_us + size * 1_000_000 // rule.bandwidth
                arrival_us += rule.busy_until_us[link] - now_us
            is_overtaken = self._happens(rule.reordering)
            if is_overtaken:
                overtaken_for_us += rule.delay_us
            elif not rule.reordering:
                arrival_us += rule.delay_us
            if is_overtaken or rule.bandwidth or (rule.delay_us and not rule.reordering):
                rule.counts["delayed"] += 1
        # Random latencies alone do not reorder the packets of one link.
        arrival_us = max(arrival_us, self.last_arrival_us.get(link, 0) + 1)
        self.last_arrival_us[link] = arrival_us
        return [arrival_us + overtaken_for_us] * copies

    def is_blocked(self, link: DirectedLink) -> bool:
        """Return whether a partition blocks the link, which also stops the packets in flight."""
        return any(rule.loss == 1 and link in rule.links for rule in self.rules.values())

    def _happens(self, probability: float) -> bool:
        return probability > 0 and self.stream.chance(round(probability * 1_000_000))


class Relay:
    """The nodes' TUN devices, and the thread that carries packets between them."""

    def __init__(self, scenario: Scenario, seed: int) -> None:
        self.path = PacketPath(scenario, seed)
        self.devices: dict[int, int] = {}  # The file descriptor of each node's device.
        # The default selector, epoll, would round every delay up to a whole millisecond.
        self.loop = asyncio.SelectorEventLoop(selectors.SelectSelector())
        threading.Thread(target=self.loop.run_forever, daemon=True).start()

    def attach(self, node: int, thread_id: int) -> None:
        """Connect the network namespace of a node's thread, replacing the node's earlier device."""

        def create_device() -> int:
            device = os.open(TUN_DEVICE, os.O_RDWR | unix.O_NONBLOCK)
            options = struct.pack("16sH22x", DEVICE.encode(), IFF_TUN | IFF_NO_PI)
            unix.ioctl(device, TUNSETIFF, options)
            bring_up(DEVICE, address_of(node))
            return device

        def replace_device() -> None:
            if node in self.devices:
                self.loop.remove_reader(self.devices[node])
                os.close(self.devices[node])
            self.devices[node] = device
            self.loop.add_reader(device, self._receive, node)

        device = call_in_network_of(thread_id, create_device)
        self._call(replace_device)

    def block(self, rule: int, links: Pairs) -> None:
        """Drop all packets on these directed links until `remove(rule)` is called."""
        self.impair(rule, Impairment(frozenset(links), loss=1.0))

    def impair(self, rule: int, impairment: Impairment) -> None:
        """Apply an impairment until `remove(rule)` is called."""
        self._call(lambda: self.path.rules.setdefault(rule, impairment))

    def remove(self, rule: int) -> dict[str, int]:
        """Remove a rule, and return the numbers of packets that it dropped, delayed or copied."""
        return dict(self._call(lambda: self.path.rules.pop(rule)).counts)

    def _call[Result](self, function: Callable[[], Result]) -> Result:
        """Call `function` in the relay's thread, so that the relay's state needs no lock."""

        async def call() -> Result:
            return function()

        return asyncio.run_coroutine_threadsafe(call(), self.loop).result()

    def _receive(self, source: int) -> None:
        packet = os.read(self.devices[source], 65536)
        is_ipv4 = packet[0] >> 4 == 4
        target = packet[LAST_BYTE_OF_DESTINATION] - 1
        if is_ipv4 and target in self.devices:
            link, now_us = (source, target), round(self.loop.time() * 1e6)
            for arrival_us in self.path.arrivals_us(link, len(packet), now_us):
                self.loop.call_at(arrival_us / 1e6, self._deliver, link, packet)

    def _deliver(self, link: DirectedLink, packet: bytes) -> None:
        if not self.path.is_blocked(link):
            with suppress(
                BlockingIOError
            ):  # A full queue drops the packet, as a network card does.
                os.write(self.devices[link[1]], packet)
