"""A Redis primary without persistence, and one Sentinel."""

from support.running_servers.base import DATA, HOST, RUNNING, Round, RunningCluster, replace_lines


def rounds_at(place, number, on_sigterm):
    numbers = f"""
        min_replicas_to_write={number}         min-replicas-to-write     {number}
        min_replicas_max_lag={number}s         min-replicas-max-lag      {number}
        repl_timeout={number}0s                repl-timeout              {number}0
        repl_backlog_size={number}000000       repl-backlog-size         {number}000000
        repl_ping_replica_period={number}s     repl-ping-replica-period  {number}
        repl_diskless_sync_delay={number}s     repl-diskless-sync-delay  {number}
        shutdown_timeout={number}s             shutdown-timeout          {number}
        quorum={number}                        quorum                    {number}
        down_after={number}s                   down-after-milliseconds   {number}000
        failover_timeout={number}s             failover-timeout          {number}000
        parallel_syncs={number}                parallel-syncs            {number}
        shutdown_on_sigterm={on_sigterm}       shutdown-on-sigterm       {on_sigterm}
    """
    with_log = """
        appendonly=always                  appendonly                   yes
        stop_writes_on_bgsave_error=false  stop-writes-on-bgsave-error  no
    """
    without_log = """
        appendonly=no                     appendonly                   no
        stop_writes_on_bgsave_error=true  stop-writes-on-bgsave-error  yes
    """
    syncs = ("appendonly=everysec appendfsync everysec", "appendonly=always appendfsync always")
    return [Round(table, place) for table in (with_log, *syncs, numbers, without_log)]


class RunningRedis(RunningCluster):
    policy = "redis"
    rounds = (*rounds_at(None, 2, "nosave"), *rounds_at(RUNNING, 3, "default"))

    def start_with_data(self):
        from redis import Redis

        program = self.paths["redis-server"]
        self.launch({"redis.conf": 'save ""\nprotected-mode no'}, [[program, "redis.conf"]])
        monitor = f"sentinel monitor mymaster {HOST} 6379 1"
        self.launch({"sentinel.conf": monitor}, [[program, "sentinel.conf", "--sentinel"]])
        self.primary = Redis(HOST, decode_responses=True, protocol=2)
        self.sentinel = Redis(HOST, 26379, decode_responses=True, protocol=2)
        self.wait_until_up()
        self.primary.rpush("data", *DATA)

    def wait_until_up(self):
        self.wait_for(self.primary.ping)
        self.wait_for(self.sentinel.ping)

    def follow(self, heading, lines):
        server = self.servers["sentinel" in heading.lower()]
        if heading == "sentinel.conf":
            assert "Stop one Sentinel at a time, replace its old line" in self.steps
            self.stop(server)
            lines = [line.replace("HOST", HOST) for line in lines]
            replace_lines(server.directory / heading, lines, key=r"sentinel \S+")
        elif heading == "redis-cli on every Sentinel":
            for line in lines:
                self.sentinel.execute_command(*line.split())
        else:
            self.change_primary(heading, lines)
        self.restart(server)  # The change and the data must also survive the next restart.
        self.wait_until_up()

    def change_primary(self, heading, lines):
        if heading == "redis.conf":
            replace_lines(self.servers[0].directory / heading, lines)
            lines = [f"CONFIG SET {line}" for line in lines if "with CONFIG SET" in self.steps]
        for line in lines:
            self.primary.execute_command(*line.split())
        if "CONFIG REWRITE" in heading:
            self.primary.config_rewrite()
        if "no AOF rewrite in progress or scheduled" in self.steps:
            self.wait_for(lambda: self.primary.info()["aof_rewrite_scheduled"], 0)
            self.wait_for(lambda: self.primary.info()["aof_rewrite_in_progress"], 0)
        if "BGSAVE" in self.steps:
            self.primary.bgsave()
            self.wait_for(lambda: self.primary.info()["rdb_bgsave_in_progress"], 0)

    def effective(self, name):
        return [(self.primary.config_get(name) or self.sentinel.sentinel_master("mymaster"))[name]]

    def read_data(self):
        return self.primary.lrange("data", 0, -1)
