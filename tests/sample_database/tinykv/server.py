"""The real TinyKV server, which reads tinykv.conf in its directory and speaks lines of JSON.

A request is `["read", key]`, `["write", key, value]`, `["log", start]` or `["ready"]`. A response is
`["ok", value]` or `["rejected", reason]`.
"""

import asyncio
import json
import os
import sys
import time
from contextlib import suppress
from pathlib import Path

PORT = 7400
POLL_S = 0.2


async def ask(host, request):
    """Send one request on a new connection, and return the response."""
    reader, writer = await asyncio.open_connection(host, PORT, limit=1 << 24)
    try:
        writer.write(json.dumps(request).encode() + b"\n")
        return json.loads(await reader.readline())
    finally:
        writer.close()


class Server:
    def __init__(self, config, journal):
        self.config, self.journal = config, journal
        self.primary = config.get("replica-of")  # The primary itself has no such line.
        self.log = [json.loads(line) for line in journal]
        self.heard_at = float("-inf")

    def append(self, entry):
        self.log.append(entry)
        print(json.dumps(entry), file=self.journal, flush=True)
        os.fsync(self.journal.fileno())

    async def execute(self, request):
        f, *arguments = request
        if f == "log":
            return ["ok", self.log[arguments[0] :]]
        if self.primary and f != "ready" and (f == "write" or self.config["reads"] == "primary"):
            return await ask(self.primary, request)
        lag_ms = 1000 * (time.monotonic() - self.heard_at)
        if self.primary and lag_ms > int(self.config["max-lag-ms"]):
            return ["rejected", "the replica lags"]
        if f == "write":
            self.append(arguments)
        return ["ok", dict(self.log).get(arguments[0]) if f == "read" else None]

    async def serve(self, reader, writer):
        with suppress(OSError, ValueError):  # The client sees that the connection closes.
            response = await self.execute(json.loads(await reader.readline()))
            writer.write(json.dumps(response).encode() + b"\n")
        writer.close()

    async def run(self):
        listener = await asyncio.start_server(self.serve, self.config["bind"], PORT)
        while self.primary:
            with suppress(OSError, ValueError):
                _, entries = await asyncio.wait_for(ask(self.primary, ["log", len(self.log)]), 1)
                self.heard_at = time.monotonic()
                for entry in entries:
                    self.append(entry)
            await asyncio.sleep(POLL_S)
        await listener.serve_forever()


if __name__ == "__main__":
    if "--version" in sys.argv:
        print("TinyKV 1.0")
    else:
        lines = Path("tinykv.conf").read_text().splitlines()
        with open("journal", "a+") as file:
            file.seek(0)
            asyncio.run(Server(dict(line.split(" = ") for line in lines), file).run())
