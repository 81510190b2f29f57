"""A MongoDB replica set of one member, and PyMongo as the application's driver.

The servers come without mongosh. Its rs.conf() and rs.reconfig() wrap the commands replSetGetConfig
and replSetReconfig (MongoDB's manual, "Replication Methods"), so this module sends those.
"""

import json
import re
from operator import attrgetter

from capray.addons.databases.mongodb.real_server import OPTIONS, REPLICA_SET
from support.running_servers.base import DATA, HOST, Round, RunningCluster

RECONFIG = re.compile(r"cfg = rs\.conf\(\); cfg\.settings\.(\w+) = (\S+); rs\.reconfig\(cfg\)")


class RunningMongoDb(RunningCluster):
    policy = "mongodb"
    rounds = (
        Round("""
            election_timeout=5s         settings.electionTimeoutMillis       5000
            heartbeat_interval=1s       settings.heartbeatIntervalMillis     1000
            heartbeat_timeout=4s        settings.heartbeatTimeoutSecs        4
            catch_up_timeout=2s         settings.catchUpTimeoutMillis        2000
            chaining_allowed=false      settings.chainingAllowed             False
            catch_up_takeover_delay=9s  settings.catchUpTakeoverDelayMillis  9000
        """),
        Round("""
            catch_up_timeout=none    settings.catchUpTimeoutMillis                       -1
            shutdown_timeout=3s      parameter.shutdownTimeoutMillisForSignaledShutdown  3000
            rollback_time_limit=60s  parameter.rollbackTimeLimitSecs                     60
        """),
        Round("""
            w=majority                        concern.w                             majority
            j=true                            concern.j                             True
            wtimeout=50s                      concern.wtimeout                      50000
            read_concern=majority             driver.read_concern.level             majority
            read_preference=primaryPreferred  driver.read_preference.mongos_mode    primaryPreferred
            max_staleness=100s                driver.read_preference.max_staleness  100
            retry_writes=false                driver.retry_writes                   False
            retry_reads=false                 driver.retry_reads                    False
            server_selection_timeout=50s      driver.server_selection_timeout       50.0
            connect_timeout=50s               driver.pool_options.connect_timeout   50.0
            socket_timeout=50s                driver.pool_options.socket_timeout    50.0
            heartbeat_frequency=2s            driver.heartbeat_frequency            2.0
            local_threshold=30ms              driver.local_threshold_ms             30.0
        """),
    )

    def start_with_data(self):
        command = [self.paths["mongod"], *OPTIONS, "--config", "mongod.conf"]
        self.launch({"mongod.conf": "net: {port: 27017}"}, [command], [["mkdir", "data"]])
        self.connect(["directConnection=true"])
        self.wait_for(lambda: self.client.admin.command("ping")["ok"], 1)
        members = [{"_id": 0, "host": HOST}]
        self.client.admin.command("replSetInitiate", {"_id": REPLICA_SET, "members": members})
        self.wait_for(lambda: self.client.admin.command("hello")["isWritablePrimary"])
        self.client.shop.data.insert_many({"_id": value} for value in DATA)

    def connect(self, options):
        from pymongo import MongoClient

        self.client = MongoClient(f"mongodb://{HOST}/?{'&'.join(options)}")

    def follow(self, heading, lines):
        if heading == "the connection string":
            self.connect(lines)
            self.client.shop.other.insert_one({})
        elif heading == "setParameter in mongod.conf":
            text = "\n  ".join(["setParameter:", *lines])
            (self.servers[0].directory / "mongod.conf").write_text(text)
            if "restart" in self.steps:
                self.restart(self.servers[0])
            self.wait_for(lambda: self.client.admin.command("hello")["isWritablePrimary"])
        else:
            for key, value in (RECONFIG.fullmatch(line).groups() for line in lines):
                config = self.client.admin.command("replSetGetConfig")["config"]
                config["settings"][key] = json.loads(value)
                config["version"] += 1
                self.client.admin.command("replSetReconfig", config)

    def effective(self, name):
        kind, _, key = name.partition(".")
        if kind == "settings":
            return [self.client.admin.command("replSetGetConfig")["config"]["settings"][key]]
        if kind == "parameter":
            return [self.client.admin.command({"getParameter": 1, key: 1})[key]]
        if kind == "concern":
            return [self.client.write_concern.document.get(key)]
        return [attrgetter(key)(self.client.options)]

    def read_data(self):
        return sorted(document["_id"] for document in self.client.shop.data.find())
