"""The configuration lines of ZooKeeper for each of the policy's settings."""

from capray.policies.common.render_config_files import Files

FILES: Files = {
    "zoo.cfg": {
        "tick_time": "tickTime={ms}",
        "init_limit": "initLimit={}",
        "sync_limit": "syncLimit={}",
        "connect_to_learner_master_limit": "connectToLearnerMasterLimit={}",
        "min_session_timeout=0s": "minSessionTimeout=-1",
        "min_session_timeout": "minSessionTimeout={ms}",
        "max_session_timeout=0s": "maxSessionTimeout=-1",
        "max_session_timeout": "maxSessionTimeout={ms}",
        "reconfig_enabled": "reconfigEnabled={}",
        "connection_timeout": "cnxTimeout={ms}",
        "min_notification": "fastleader.minNotificationInterval={ms}",
        "max_notification": "fastleader.maxNotificationInterval={ms}",
        "leader_connect_retry": "leaderConnectDelayDuringRetryMs={ms}",
    },
    "your program": {
        "read_mode=sync": "sync(path) before each read",
        "session_timeout": "sessionTimeout = {ms}",
    },
}
