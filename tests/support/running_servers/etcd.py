"""One etcd member. It reports its effective settings only in its log, when it starts."""

import json
from base64 import b64decode, b64encode
from urllib.request import ProxyHandler, build_opener

from support.running_servers.base import DATA, HOST, Round, RunningCluster, replace_lines

URL = f"http://{HOST}:2379"
FILE = "etcd.conf.yml"


def call_etcd(method, **fields):
    """Call the JSON gateway, which takes bytes in base64."""
    body = json.dumps(fields, default=lambda value: b64encode(value).decode()).encode()
    with build_opener(ProxyHandler({})).open(f"{URL}/v3/{method}", body, timeout=60) as response:
        return json.load(response)


class RunningEtcd(RunningCluster):
    policy = "etcd"
    rounds = (
        Round("""
            heartbeat_interval=100ms             heartbeat-interval             100ms
            election_timeout=1s                  election-timeout               1s
            pre_vote=true                        pre-vote                       True
            snapshot_count=500                   snapshot-count                 500
            initial_election_tick_advance=false  initial-election-tick-advance  False
        """),
    )

    def start_with_data(self):
        lines = [f"{kind}-client-urls: {URL}" for kind in ("listen", "advertise")]
        lines += ["data-dir: data", "logger: zap", "enable-grpc-gateway: true"]
        lines += ["heartbeat-interval: 300", "election-timeout: 3000", "pre-vote: false"]
        self.launch({FILE: "\n".join(lines)}, [[self.paths["etcd"], "--config-file", FILE]])
        self.wait_for(lambda: bool(call_etcd("kv/put", key=b"data", value=" ".join(DATA).encode())))

    def follow(self, heading, lines):
        replace_lines(self.servers[0].directory / heading, lines)
        if "restart" in self.steps:
            self.restart(self.servers[0])

    def effective(self, name):
        log = self.servers[0].read_log().splitlines()
        starts = [line for line in log if '"starting an etcd server"' in line]
        return [json.loads(starts[-1])[name]]

    def read_data(self):
        return b64decode(call_etcd("kv/range", key=b"data")["kvs"][0]["value"]).decode().split()
