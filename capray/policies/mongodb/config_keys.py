"""The configuration lines of MongoDB and its drivers for each of the policy's settings."""

from capray.policies.common.render_config_files import Files, Line

FILES: Files = {
    "the connection string": {
        "w=default": "",
        "w": "w={}",
        "j": "journal={}",
        "wtimeout": Line("wtimeoutMS={ms}", ("wtimeout",)),
        "read_concern=default": "",
        "read_concern": "readConcernLevel={}",
        "read_preference": "readPreference={}",
        "retry_writes": "retryWrites={}",
        "retry_reads": "retryReads={}",
        "server_selection_timeout": "serverSelectionTimeoutMS={ms}",
        "connect_timeout": "connectTimeoutMS={ms}",
        "socket_timeout": "socketTimeoutMS={ms}",
        "heartbeat_frequency": "heartbeatFrequencyMS={ms}",
        "local_threshold": "localThresholdMS={ms}",
        "max_staleness": Line("maxStalenessSeconds={s}", words={"-1": "0"}),
    },
    "setParameter in mongod.conf": {
        "shutdown_timeout": "shutdownTimeoutMillisForSignaledShutdown: {ms}",
        "rollback_time_limit": "rollbackTimeLimitSecs: {s}",
    },
    "settings of rs.reconfig()": {
        "election_timeout": "electionTimeoutMillis: {ms}",
        "heartbeat_interval": "heartbeatIntervalMillis: {ms}",
        "heartbeat_timeout": "heartbeatTimeoutSecs: {s}",
        "catch_up_timeout=none": "catchUpTimeoutMillis: -1",
        "catch_up_timeout": "catchUpTimeoutMillis: {ms}",
        "chaining_allowed": "chainingAllowed: {}",
        "catch_up_takeover_delay": "catchUpTakeoverDelayMillis: {ms}",
    },
}
