"""Connect the nodes through the kernel's bridge, and partition them with nftables.

The bridge adds almost no latency and costs no CPU time in Python, so it is the default. It filters
packets in the middle of the path, which the sender sees as silence. A rule on the sender's side or
a blackhole route would instead return an error at once, which a real partition does not do.
"""

import re
import subprocess
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial

from capray.addons.real_servers.database import address_of
from capray.addons.real_servers.network.namespaces import (
    DEVICE,
    bring_up,
    call_in_network_of,
    enter_new_network,
)
from capray.addons.real_servers.network.nftables import Nftables
from capray.scenario.partition_shapes import Pairs

IP, NFT = ("ip", "-batch", "-"), ("nft", "--file", "-")


def _run_script(program: tuple[str, ...], *lines: str) -> str:
    script = "\n".join(lines) + "\n"
    finished = subprocess.run(program, input=script, text=True, capture_output=True, check=False)
    if finished.returncode:
        raise RuntimeError(f"{program[0]} failed: {' '.join(finished.stderr.split())}")
    return finished.stdout


def _connect_to_packet_filter() -> Callable[[str], str]:
    """Return a function that runs a command of nftables in the calling thread's network."""
    try:
        return Nftables().run
    except OSError:  # The program is slower, but finds its library wherever that is installed.
        return partial(_run_script, NFT)


def _mac_address(node: int) -> str:
    return f"02:00:00:00:00:{node + 1:02x}"


class Bridge:
    """A bridge in a network namespace of its own, with one port for each node."""

    def __init__(self, nodes: int) -> None:
        self.nodes = nodes
        self.attached: set[int] = set()
        self.thread = ThreadPoolExecutor(1, initializer=enter_new_network)
        self._run(IP, "link add name hub up type bridge")
        self.run_nft = self.thread.submit(_connect_to_packet_filter).result()

    def attach(self, node: int, thread_id: int) -> None:
        """Connect the network namespace of a node's thread, replacing the node's earlier port."""
        if node in self.attached:
            # The kernel deletes the port itself once the old namespace has no process or socket left.
            with suppress(RuntimeError):
                self._run(IP, f"link delete port{node}")
        self.attached.add(node)
        peer = f"name {DEVICE} address {_mac_address(node)} netns {thread_id}"
        self._run(IP, f"link add name port{node} up master hub type veth peer {peer}")
        # Permanent entries replace ARP, which would turn a long partition into "no route to host".
        neighbours = [
            f"neighbour add {address_of(other)} lladdr {_mac_address(other)} dev {DEVICE}"
            for other in range(self.nodes)
        ]

        def configure() -> None:
            bring_up(DEVICE, address_of(node))
            _run_script(IP, *neighbours)

        call_in_network_of(thread_id, configure)

    def block(self, rule: int, links: Pairs) -> None:
        """Drop all packets on these directed links until `remove(rule)` is called."""
        ports = ", ".join(f'"port{source}" . "port{target}"' for source, target in links)
        drop = f"iifname . oifname {{ {ports} }} counter drop;" if links else ""
        chain = f"chain forward {{ type filter hook forward priority 0; {drop} }}"
        self._filter(f"table bridge rule{rule} {{ {chain}; }}")

    def remove(self, rule: int) -> dict[str, int]:
        """Remove a rule, and return the number of packets that it dropped."""
        # nft 1.0.6 crashes if one script both lists and deletes a table.
        listing = self._filter(f"list table bridge rule{rule}")
        self._filter(f"delete table bridge rule{rule}")
        return {"dropped": sum(map(int, re.findall(r"packets (\d+)", listing)))}

    def _filter(self, command: str) -> str:
        return self.thread.submit(self.run_nft, command).result()

    def _run(self, program: tuple[str, ...], *lines: str) -> str:
        return self.thread.submit(_run_script, program, *lines).result()
