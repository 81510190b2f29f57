"""Stand-ins for real databases, which behave in the ways that have misled the real engine."""

import asyncio
import sys

from capray.addons.real_servers import Database, LogDatabase, LogEntry

# Like PostgreSQL under Patroni, the server detaches itself from the process that started it.
DETACHED_SERVER = """
import os, socket, time
if os.fork():
    os.wait()
    time.sleep(9999)
if os.fork():
    os._exit(0)
os.setsid()
server = socket.create_server(("", 7777))
while True:
    with server.accept()[0] as client:
        try:
            client.send(b"1")
        except OSError:
            pass
"""


class InMemory(Database):
    """A database without a server. Every method raises `error` if that is set."""

    name, policy, programs = "Stub", "redis", ("unshare",)
    error = None

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.entries = []

    def commands(self):
        return []

    async def is_ready(self):
        return True

    async def read(self, key):
        return None

    async def write(self, key, value):
        self.entries.append(LogEntry(key, value))
        return len(self.entries) - 1

    async def role(self):
        if self.error:
            raise self.error
        return "leader"

    async def read_log(self, start):
        return self.entries[start:]


class InMemoryLog(InMemory, LogDatabase):
    policy = "kafka"

    async def poll(self, key, start):
        return [(offset, entry.value) for offset, entry in enumerate(self.entries)]


class Detached(InMemory):
    """A detached server on node 0, which responds to every connection."""

    policy = "rdbms"

    def commands(self):
        return [] if self.node else [[sys.executable, "-c", DETACHED_SERVER]]

    async def is_ready(self):
        reader, writer = await asyncio.open_connection(self.address(0), 7777)
        try:
            return await reader.readexactly(1) == b"1"
        finally:
            writer.close()

    async def read(self, key):
        await self.is_ready()

    async def write(self, key, value):
        await self.is_ready()


class NeverStarts(InMemory):
    """A server that prints several errors and exits."""

    def setup_commands(self):
        return [["echo", "formatted"]]

    def commands(self):
        return [["sh", "-c", "for n in 1 2 3 4 5; do echo error $n; done"]]

    async def is_ready(self):
        return False
