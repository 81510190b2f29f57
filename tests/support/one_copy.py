"""The source of a policy that rejects every request if its process has two copies of its classes."""

# The policy also leaves the ids of its processes in the folder PROCESS_FOLDER, if that is set.
POLICY = """
import enum, functools, os
from pathlib import Path
from capray.replica import Message, Replica, Settings
from sides import Side

class Role(enum.Enum):
    LEADER = 1

class Hello(Message, frozen=True):
    pass

@functools.cache
def may_serve(role):
    return role is Role.LEADER

class Base(Replica):
    MESSAGES = (Hello,)

    class Settings(Settings, frozen=True):
        patience: int = 1

    def on_start(self):
        self.role, self.side, self.data, self.is_confused = Role.LEADER, Side.LEFT, {}, False
        self.send((self.node + 1) % self.nodes, self.MESSAGES[0]())
        if folder := os.environ.get("PROCESS_FOLDER"):
            Path(folder, str(os.getpid())).touch()

    def on_request(self, request):
        import sides

        if self.is_confused or not (may_serve(self.role) and self.side is sides.Side.LEFT):
            self.reply(request.id, "fail")
        elif request.f == "write":
            self.data[request.key] = request.value
            self.reply(request.id, "ok")
        else:
            self.reply(request.id, "ok", self.data.get(request.key))

class Store(Base):
    def on_message(self, src, message):
        self.is_confused = not isinstance(message, Hello)

class Twin(Base):
    def on_message(self, src, message):
        self.is_confused = type(message) is not Hello
"""
FILES = {"sides.py": "import enum\nSide = enum.Enum('Side', 'LEFT RIGHT')\n", "roles.py": POLICY}
