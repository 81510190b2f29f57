"""Constants that released versions had and that capray no longer uses, by module.

A program that imports such a constant gets the value that the constant last had.
"""

_POSTGRES: dict[str, object] = {
    "TIMES": (
        "wal_receiver_timeout_us",
        "wal_sender_timeout_us",
        "wal_receiver_status_interval_us",
        "wal_retrieve_retry_interval_us",
    ),
    "WAITS": (
        "monitor_interval_us",
        "failover_timeout_us",
        "query_timeout_us",
        "connect_timeout_us",
    ),
}
_PACELC: dict[str, object] = {
    "DURING": (
        "availability_during_read",
        "availability_during_write",
        "availability_worst_node_during",
        "stale_share_during",
        "lost_writes",
    )
}
_DIRECTIONS: dict[str, object] = {
    "HIGHER_IS_BETTER": (
        *("availability", "allowed_", "cap_available", "linearizable"),
        *("p_fresh", "p_within"),
    ),
    "LOWER_IS_BETTER": (
        *("stale", "versions_behind", "gamma"),
        *("read_your_writes", "monotonic", "writes_follow_reads"),
        *(
            "lost_write",
            "forgotten_writes",
            "never_visible",
            "conflicts",
            "divergence",
            "convergence",
        ),
        *("latency", "unanswered", "boot", "failover", "gap", "recovery", "read_p", "write_p"),
        *("messages_per_op", "bytes_per_op"),
        *("money_", "overdrawn", "transfers_lost", "paid_twice", "nobody_on_call", "harmful"),
        *("aborted", "deadlocks", "unknown_outcomes", "waited_for_locks", "anomalies"),
    ),
}
VALUES: dict[str, dict[str, object]] = {
    "capray.addons.benchmarks.bench": {"PARTS": ("main_job", "curves", "checking")},
    "capray.addons.choose.setting_advice_and_safety": {
        "STANDBY": lambda value, _: (
            "confirm only what a standby has"
            if value.lower() in ("true", "1")
            else "confirm before a standby has it"
        ),
        "WITH": {
            "heartbeat_interval": "election_timeout",
            "loop_wait": "ttl",
            "retry_timeout": "ttl",
            "sync_limit": "tick_time",
            "reconnect_interval": "reconnect_attempts",
            "min_replicas_max_lag": "min_replicas_to_write",
        },
    },
    "capray.addons.choose.recommended_settings": {
        "CUT_WISH": "Everybody answered, and one truth: no setting.",
        "CUT_WHY": "Who is cut off cannot ask the others. It answers alone and may be wrong, or it does not answer. That is the CAP theorem.",
        "WAIT_WISH": "Never wait, and never vote in vain: no setting.",
        "WAIT_WHY": "Who hears nothing cannot tell a dead leader from a slow one.",
    },
    "capray.commands.search": {
        "DRAWN": (
            "story",
            "source",
            "names",
            "seed",
            "steps",
            "expect",
            "variants",
            "faults",
            "requests",
            "duration",
            "duration_us",
            "quiet",
            "quiet_us",
        )
    },
    "capray.commands.support.trials.narrate_story": {"FEW": 60},
    "capray.commands.terminal.run_output.trial_text": {
        "PRIMARY_POLICIES": ("redis", "postgres", "patroni", "mongodb", "mysql")
    },
    "capray.commands.terminal.nine_database_table": {"SIDE": 5, "NO_LOSS": "none"},
    "capray.commands.terminal.wrap_and_progress": {"LONGEST": 100, "WIPE": "\r\033[K"},
    "capray.commands.terminal.run_output.single_trial_table": {
        "LONG_US": 1_000_000,
        "MORE": "{page}  All: --all",
        "NO_BREAK": "\xa0",
    },
    "capray.commands.terminal.compare_output": {
        "WIDTH": 78,
        "SURE": "95% CI",
        "MOST_IN_FULL": 12,
        "KINDS": ("writes", "reads"),
        "DOTS": 10,
    },
    "capray.addons.databases.mysql.config_format": {"ORCHESTRATOR_DELAY": "10s"},
    "capray.plotting.pages.comparison_page": {
        "ANSWER": "\n<section id=answer><p class=lead>{said}</p>{apart}</section>"
    },
    "capray.ray_actors.channels": {"TAKEN_AT_ONCE": 65_536},
    "capray.ray_actors.engines.mixed_cross_check": {"LONGEST_US": 33_000_000},
    "capray.ray_actors.network_actor": {
        "COHORTS": 2,
        "CLOSING": 2,
        "PLACED": {"num_cpus": 0, "memory": 1},
    },
    "capray.ray_actors.node_actor": {"BUFFER_BYTES": 16_000_000, "PART_BYTES": 4_000_000},
    "capray.lanes": {"CALL": 2, "DRAWN_AT_LEAST": 48},
    "capray.measures.consistency.lost_writes": {"LATER": 1 << 62},
    "capray.measures.consistency.divergence": {"MOST_CELLS": 1_048_576},
    "capray.measures.consistency.inconsistency": {"REGISTER": {"cas", "delete", "read", "write"}},
    "capray.measures.service.leaders": {
        "LEADER": "leader",
        "CRASHES": ("crash-process", "crash-host"),
    },
    "capray.measures.consistency.stale_by_write_order": {"NEVER": 1 << 62},
    "capray.measures.consistency.staleness": {"INITIAL": -1, "UNORDERED": -2, "NEVER": 1 << 62},
    "capray.addons.play.animation.select_compared_policies": {
        "TITLES": {
            "zookeeper": "ZooKeeper",
            "cassandra": "Cassandra",
            "dynamo": "Dynamo",
            "redis": "Redis",
            "postgres": "PostgreSQL",
            "omnipaxos": "Omni-Paxos",
        }
    },
    "capray.addons.play.site.story_events": {"MANY": 60},
    "capray.policies.cassandra.coordinator.reads": {
        "READ_TIMEOUT": 0,
        "SPECULATE": 1,
        "REPAIR_TIMEOUT": 2,
        "MORE_REPAIRS": 2,
    },
    "capray.policies.cassandra.replica": {"NEVER": 1 << 62},
    "capray.policies.cassandra.shared_node_state": {"NEVER": 1 << 62},
    "capray.policies.cassandra.coordinator.snitch": {"UNSET": 1 << 62},
    "capray.policies.cassandra.coordinator.writes": {"WRITE_TIMEOUT": 3},
    "capray.policies.common.sql_driver": {
        "SYN_RETRY_US": 1_000_000,
        "FOREVER": 1 << 62,
        "NEVER": -(1 << 62),
    },
    "capray.policies.etcd.leases": {"FOREVER_US": 1 << 62},
    "capray.policies.etcd.raft_streams": {
        "NOT_DIALLING": 1 << 62,
        "NO_WRITER": 0,
        "LOST_WRITER": 1,
        "WRITER": 2,
    },
    "capray.policies.etcd.replica": {
        "NEVER": 1 << 62,
        "LEADER_FAILED": "etcdserver: request timed out, possibly due to previous leader failure",
        "CONNECTION_LOST": "etcdserver: request timed out, possibly due to connection lost",
    },
    "capray.policies.omnipaxos.settings": {
        "POSITIVE": ("election_timeout", "resend_timeout", "dial_timeout")
    },
    "capray.policies.patroni.replica": {"OWN_PATIENCE_US": 2_000_000},
    "capray.policies.postgres.receiver": {"SYN_US": 900_000},
    "capray.policies.postgres.wal": {"PLANNED_CHECKPOINT": "planned checkpoint"},
    "capray.policies.postgres.replica": _POSTGRES,
    "capray.policies.postgres.settings": _POSTGRES,
    "capray.policies.redis.node_connections": {"NEVER": -(1 << 62), "ABORT_US": 900_000},
    "capray.policies.redis.shutdown": {"SHUTDOWN_TIMEOUT_US": 10_000_000},
    "capray.addons.databases.redis.advice": {"NO_FAILOVER_US": 86_400_000_000},
    "capray.policies.redis.settings": {
        "TIMES": (
            "down_after_us",
            "failover_timeout_us",
            "repl_timeout_us",
            "repl_ping_replica_period_us",
            "query_timeout_us",
            "connect_timeout_us",
        ),
        "DELAYS": (
            "failover_delay_us",
            "failover_delay_jitter_us",
            "min_replicas_max_lag_us",
            "repl_diskless_sync_delay_us",
            "repl_backlog_size",
        ),
    },
    "capray.policies.zookeeper.zab_election": {"RTO_US": 204_000, "SILENT_DIAL_US": 900_000},
    "capray.policies.zookeeper.zab_learner": {"CLOCK_ERROR_US": 1000},
    "capray.policies.zookeeper.zab_peer": {"CLOCK_ERROR_US": 1000},
    "capray.record.importers.jepsen_events": {
        "TRANSACTIONS": "these are transactions (Jepsen's append and wr), and no built-in model judges them: Jepsen's Elle does"
    },
    "capray.plotting.data": {"TRIAL_BYTES": 4_000_000},
    "capray.plotting.pages.report_sections.labels_and_captions": {
        "NEARLY": 0.03,
        "MISFITS": 0.2,
        "SIDES": ("minority", "majority"),
    },
    "capray._compat.legacy_figures": {
        "TITLE": "Who is answered, against the length of the cut",
        "BOTTOM": 58,
        "WIDTHS": {"request": 1.0, "fault": 0.62},
        "BAD": "#b3202a",
        "DOWN": "#dddddd",
        "COLUMN": 132,
        "ROW": 74,
        "LEAST": 940,
        "LETTER": 9,
        "MOST_TRIED": 6,
        "BEGUN": {"partition": "cut", "crash-process": "crash", "crash-host": "power lost"},
        "ENDED": {"partition": "healed", "crash-process": "up again", "crash-host": "up again"},
        "ACROSS": 2.7,
    },
    "capray.plotting.headline_figure.by_duration": {"LABEL": 34.0},
    "capray.plotting.headline_figure.dots": {
        "NO_BREAK": "\xa0",
        "HALF": 50,
        "TWO": "Some were told something out of date",
        "ONE": "One truth, but some got no answer",
    },
    "capray.plotting.single_trial.request_strips": {
        "DOWN": {"crash-process": "down", "crash-host": "down", "pause": "stands still"}
    },
    "capray._compat.legacy_menu_figures.sweep_figures": {
        "CIVIDIS": (
            "#00224e",
            "#123570",
            "#3b496c",
            "#575d6d",
            "#707173",
            "#8a8678",
            "#a59c74",
            "#c3b369",
            "#e1cc55",
            "#fee838",
        )
    },
    "capray.policies.postgres.repmgr": {"PING_US": 2_000_000},
    "capray.plotting.headline_figure.sentences": {
        "PARTS": {2: " in two", 3: " in three"},
        "NONE": 0.02,
    },
    "capray.plotting.pages.report_sections.first_screen": {
        "DOTS_HEADING": "<h2>Outcomes of the requests in one partition</h2>",
        "OTHERS": "<details class=fold><summary>The other configurations</summary>{others}</details>",
        "LONGER": (
            "\n"
            "<section id=longer><h2>When the cut is shorter, or longer</h2>\n"
            "<p class=key>Answered <i class=large></i>on the larger side <i class=small></i>on the smaller side\n"
            "<i class=old></i>reads out of date <i class=lost></i>confirmed writes lost</p>\n"
            "<div class=panels id=panels>{panels}</div></section>"
        ),
        "ONE_LENGTH": "<p class=faint>At this size there was one length of the cut.</p>",
    },
    "capray.sweep.compare": _DIRECTIONS,
    "capray.sweep.comparison.point_differences": _DIRECTIONS,
    "capray.plotting.comparison.sentences": {"NOBODY": 0.02},
    "capray.plotting.pages.sweep_page": {
        "USUAL": "What each policy gives up while the network is cut"
    },
    "capray.plotting.pages.report_sections.trial_section": {
        "NOT_LINEARIZABLE": ", and why it was not linearizable",
        "NOT_ONE_TRUTH": ", and why no single copy could have answered so",
    },
    "capray.plotting.headline_figure.policy_explanations": {"MINUTE_US": 60000000},
    "capray.plotting.points.plot_series": {"MINUTE_US": 60_000_000, "SHOWN_US": 20_000_000},
    "capray.report.study": {"SHORT_LEGEND": 1000},
    "capray.plotting.pages.report_sections.theory_section": {
        "HEADING": "What theory expects, and what was measured",
        "MOST_OPEN": 4,
    },
    "capray.explaining.trial.summary": {
        "MOST_GROUPS": 4,
        "TOLD": {
            "stale": "was told something out of date{}",
            "missing": "got no answer{}",
            "lost": "was told ok{}, but the writes are lost",
        },
    },
    "capray.scenario.contradictions": {
        "LOOKS_AT": {
            "partition": ("shape",),
            "slow": ("nodes", "factor", "service_us"),
            "skew": ("nodes", "offset_us"),
        },
        "OF_SHAPE": {"isolate": ("nodes",), "flapping": ("period_us",)},
        "NAMED": {
            "nodes": " (shape 'isolate' cuts nodes off)",
            "period_us": " (shape 'flapping' comes and goes)",
        },
    },
    "capray.scenario.transaction_clients": {
        "STORES": "a policy that supports transactions: rdbms, postgres, patroni or mysql"
    },
    "capray.addons.searching.counterexample": {
        "ENOUGH": 8,
        "WINDOWS_US": (20_000, 100_000, 500_000, 5_000_000),
        "OF_LAST_READS": ("eventual", "fresh-in-the-end", "answers", "runs"),
        "SENTENCES": {
            "no-lost-writes": "no acknowledged write is lost",
            "converges": "divergence_final = 0",
            "answers": "every node answers in the end",
            "answers-with-a-majority": "every node answers in the end",
            "fresh-in-the-end": "stale_reads_final = 0",
        },
    },
    "capray.addons.searching.evaluate": {"LOOK_US": 20000},
    "capray.simulation.batched_random": {"WIDE": 5120, "LEAST": 8, "OUTPUTS": 32},
    "capray.simulation.events": {"CALL": 2, "ASKED": 3},
    "capray.simulation.fake_link": {"TIMER": 1},
    "capray.simulation.windowed": {"NEVER": 1 << 62, "ROLE": -1, "DIALED": -3, "NODE_FAULT": -9},
    "capray.simulation.net.wire_interface": {"ROLE": -1},
    "capray.studies.elections": {"KIND": "elections"},
    "capray.studies.elections.study": {"KIND": "elections"},
    "capray.studies.elections_page": {
        "TITLES": {"elections": "Time without a leader", "splits": "Split votes"}
    },
    "capray.sweep.study_framework.measured_vs_published": {"MANY": 100},
    "capray.experiments.pacelc": {
        "EXACTLY": (
            "\n<br><span class='faint caption'>A request pays the network delay once for "
            "each consecutive\nmessage. {close} of {all} measured slopes are within "
            "{tolerance} delays of the slope that the\nprotocol implies.</span>"
        ),
        "NOT_WAITING": (
            "With {names}, no request waits for another node, but some trials were not "
            "linearizable. "
        ),
        "WAITING": (
            "\nWith a one-way delay of 10 ms, waiting for other nodes adds <b>{longer} "
            "ms</b> to a write, even\nin a healthy network."
        ),
    },
    "capray.experiments.postgres_failover": {
        "SAID": {
            "Patroni": (
                "With <b>Patroni</b>, the write outage lasts <b>{silent:.0f} s</b>, and "
                "<b>{lost:.0f}</b> acknowledged writes are lost"
            ),
            "repmgr": (
                "With <b>repmgr</b>, the outage lasts <b>{silent:.0f} s</b>, and "
                "<b>{lost:.0f}</b> writes are lost"
            ),
            "Patroni, synchronous_mode": "With Patroni's synchronous_mode, <b>{lost:.0f}</b> writes are lost",
        }
    },
    "capray.addons.builtin_studies.pbs.study": {"RECALLED": "checked against the paper"},
    "capray.experiments.members": {
        "ANSWER": (
            "Remove the failed server first. If you add the new server first, it counts "
            "towards the quorum before it is running. In that case, {stopping} accepted no "
            "writes until the new server started."
        ),
        "SAFE": (
            "None of these configurations had a write outage while the failed server was replaced."
        ),
        "SURVIVED": 160,
        "FIRST": 30,
        "SECOND_STEP": 70,
        "BETWEEN": " | ",
    },
    "capray.addons.builtin_studies.pacelc": _PACELC,
    "capray.studies.pacelc.page": {
        "HEADS": {"delay": "Latency against delay", "plane": "The PACELC plane"}
    },
    "capray.addons.builtin_studies.pacelc.trials": {
        **_PACELC,
        "CUT_US": 20_000_000,
        "CUT_AT_US": 8_000_000,
    },
    "capray.studies.pacelc_page": {
        "HEADS": {"slopes": "Slopes", "delay": "Latency against delay", "plane": "The PACELC plane"}
    },
    "capray.experiments.partial_partitions": {
        "Q": "quorum-loss",
        "C": "constrained-election",
        "CHAIN": "chain",
        "LEADER": "hanging-leader",
        "FOLLOWERS": "hanging-followers",
        "BETWEEN": " | ",
    },
    "capray.addons.builtin_studies.pbs": {"ASK_WRITE": 0, "ASK_READ": 1},
    "capray.addons.builtin_studies.pbs.batch": {"ASK_WRITE": 0, "ASK_READ": 1},
    "capray.addons.builtin_studies.pbs.page": {
        "TITLES": {"curves": "P(fresh)", "latencies": "Latencies", "versions": "Versions behind"}
    },
    "capray.experiments.redis_failover": {
        "MEASURED_FAILOVER_S": 6.694,
        "MEASURED_LOSSES": {
            ("beside", 0, 10): (192, 194, 197, 199, 204),
            ("beside", 0, 20): (368, 383, 398, 422, 432),
            ("beside", 0, 30): (603, 623, 626, 662, 687),
            ("beside", 0, 60): (1242, 1271),
            ("beside", 0, 90): (1835,),
            ("beside", 2, 10): (190,),
            ("beside", 2, 30): (204, 218),
            ("beside", 2, 60): (180, 301),
            ("outside", 0, 20): (607,),
            ("outside", 0, 30): (864,),
        },
    },
    "capray.experiments.zookeeper_minority": {
        "ANSWER": (
            "\nZooKeeper needs <b>{limit:g} seconds</b> with {whose} settings. Until then, "
            "the partitioned\nservers keep serving reads, which are up to <b>{stale}</b> "
            "stale. If the leader is in the\nminority, the majority accepts no writes for "
            "<b>{leaderless}</b>."
        ),
        "SAID": {"stale": "follower_cut", "leaderless": "leader_cut"},
        "PUBLISHED": {
            ("follower_cut", True): {"serves": 9.972, "stale": 9.901, "returns": 0.504},
            ("leader_cut", True): {
                "serves": 9.976,
                "stale": 0.0,
                "leaderless": 10.698,
                "returns": 0.716,
            },
            ("follower_cut", False): {"serves": 10.0},
            ("leader_cut", False): {"serves": 10.5},
        },
    },
    "capray.commands.terminal.run_output.story_summary": {
        "UNANSWERED": {"refused": "is rejected", "no answer": "gets no successful response"},
        "OUTCOME_TERMS": {"refused": "rejected", "and lost": "later lost", "out of date": "stale"},
    },
    "capray.measures.story_expectations": {"UNKNOWN": "unknown, because "},
    "capray.experiments.repair_ablation": {
        "ANSWER": (
            "\nAfter a network partition of {cut}, the replicas converged in every trial "
            "with <b>{enough}</b>.\n{others}"
        ),
        "WINDOW": "hint window ",
    },
    "capray.sweep": {
        "MEASURED_BY": {
            "ladder": "capray.addons.builtin_studies.ladder",
            "pacelc": "capray.addons.builtin_studies.pacelc",
        }
    },
    "capray.sweep.running.adaptive_seeds": {
        "USUAL": ("availability", "stale_share_during", "failover_write_us")
    },
    "capray.sweep.grid": {
        "MEASURED_BY": {
            "ladder": "capray.addons.builtin_studies.ladder.verdict_table",
            "pacelc": "capray.addons.builtin_studies.pacelc.trials",
            "partial": "capray.studies.partial.trials",
        }
    },
    "capray.sweep.validity.provenance": {
        "DECIDING": (
            *("record", "replica", "policies", "scenario", "simulation", "checkers", "measures"),
            *("guarantees", "sweep", "studies"),
        )
    },
    "capray.sweep.results": {"LATER": ("leader_changes", "no_leader")},
}
