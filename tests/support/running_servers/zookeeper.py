"""A ZooKeeper ensemble of one server."""

from contextlib import contextmanager

from support.running_servers.base import (
    DATA,
    HOST,
    PATIENCE_S,
    Round,
    RunningCluster,
    replace_lines,
)


@contextmanager
def session():
    from kazoo.client import KazooClient

    client = KazooClient(HOST, connection_retry={"max_tries": -1, "max_delay": 1})
    client.start(PATIENCE_S)
    try:
        yield client
    finally:
        client.stop()


class RunningZooKeeper(RunningCluster):
    policy = "zookeeper"
    rounds = (
        Round("""
            tick_time=1s   tickTime           1000
            tick_time=1s   maxSessionTimeout  20000
            init_limit=20  initLimit          20
            sync_limit=2   syncLimit          2
        """),
    )

    def start_with_data(self):
        files = self.drivers[0].files()
        files["zoo.cfg"] += "\n4lw.commands.whitelist=conf"
        self.launch(files, self.drivers[0].commands())
        with session() as client:
            client.create("/data", " ".join(DATA).encode())

    def follow(self, heading, lines):
        replace_lines(self.servers[0].directory / heading, lines)
        if "restart" in self.steps:
            self.restart(self.servers[0])

    def effective(self, name):
        with session() as client:
            lines = client.command(b"conf").splitlines()
        return [line.partition("=")[2] for line in lines if line.startswith(f"{name}=")]

    def read_data(self):
        with session() as client:
            return client.get("/data")[0].decode().split()
