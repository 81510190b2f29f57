from capray.addons.real_servers import Database, LogEntry, Rejected
from tinykv import server


class TinyKvServer(Database):
    name = "TinyKV"
    policy = "tinykv"
    programs = ("python3",)
    supported_settings = ("reads", "max_lag_us")

    def version_command(self):
        return [*self.commands()[0], "--version"]

    def files(self):
        lines = [
            f"bind = {self.address(self.node)}",
            f"reads = {self.settings.reads}",
            f"max-lag-ms = {self.whole_units('max_lag_us', 1000)}",
            *([f"replica-of = {self.address(0)}"] if self.node else []),
        ]
        return {"tinykv.conf": "\n".join(lines)}

    def commands(self):
        # The option -I keeps the package's profile.py from hiding Python's module of that name.
        return [[self.paths["python3"], "-I", server.__file__]]

    async def ask(self, *request):
        outcome, value = await server.ask(self.address(self.node), request)
        if outcome == "rejected":
            raise Rejected(value)
        return value

    async def is_ready(self):
        await self.ask("ready")
        return True

    async def read(self, key):
        return await self.ask("read", key)

    async def write(self, key, value):
        await self.ask("write", key, value)

    async def role(self):
        await self.ask("log", 1 << 30)  # This fails while the server is down.
        return "follower" if self.node else "leader"

    async def read_log(self, start):
        return [LogEntry(*entry) for entry in await self.ask("log", start)]


DATABASE = TinyKvServer
