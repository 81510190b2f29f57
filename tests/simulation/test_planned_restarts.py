"""Clean stops, start times and rolling restarts, with a policy whose timing is known exactly."""

import pytest
from support.contention import contended

import capray
from capray.addons.choose.constraints import parse_constraint
from capray.commands.terminal.run_output.trial_text import list_key_metrics, list_setup
from capray.errors import InputError, InputWarning
from capray.explaining.trial.headline import describe_trial_outcome
from capray.explaining.trial.summary import summarize_trial
from capray.record.record import Record
from capray.replica import SECOND, Message, Replica
from capray.scenario.faults import Fault
from capray.scenario.named_faults import apply_fault_profiles, parse_fault_profile
from capray.scenario.scenario import from_dict
from capray.scenario.stories.steps import format_step_line, read_step
from capray.scenario.stories.story import story_from_dict
from capray.simulation.windowed import simulate_in_windows
from capray.summaries.headline.summary_by_database import rows_of_point


class Hello(Message):
    is_reply: bool


class Timed(Replica):
    """Needs 2 s to exit, 1 s to start, 3 s to open its port, and then a peer's reply to catch up.

    Node 1 leads. It needs 4 s for a switchover, and no write is synced before the exit.
    """

    has_leader = True
    start_time_us = SECOND
    operator_actions = ("switchover",)
    MESSAGES = (Hello,)

    def on_start(self):
        self.is_open = self.is_current = True
        self.data = {}
        self.role("leader" if self.node == 1 else "follower")

    def on_restart(self, journal):
        self.is_open = self.is_current = False
        self.data = dict(journal)
        self.role("follower")
        self.later(3 * SECOND, self.open_port)

    def open_port(self):
        self.is_open = True
        self.later(SECOND, self.send, (self.node + 1) % self.nodes, Hello(False))

    def on_message(self, src, message):
        self.is_current |= message.is_reply
        if not message.is_reply:
            self.send(src, Hello(True))

    def on_request(self, request):
        if request.f == "write":
            self.data[request.key] = request.value
            self.persist((request.key, request.value), sync=False)
        self.reply(request.id, "ok", self.data.get(request.key))

    def on_action(self, action):
        self.later(4 * SECOND, self.finish_action, action, "nobody can lead")

    def on_stop(self):
        self.later(2 * SECOND, self.finish_stop)

    def accepts_clients(self):
        return self.is_open

    def has_caught_up(self):
        return self.is_current


def scenario(*faults, **fields):
    plain = {"policy": f"{__name__}:Timed", "nodes": 3, "workload": {"rate": 1}}
    return contended({**plain, "faults": [{"at": "10s", **it} for it in faults], **fields})


def run(*faults, **fields) -> Record:
    return capray.simulate(scenario(*faults, **fields))


def seconds(*times):
    return tuple(None if us is None else round(us / SECOND) for us in times)


def stages(record):
    return [
        (stop.node, *seconds(stop.signalled, stop.exited, stop.restarted, stop.port_open))
        for fault in record.faults
        for stop in fault.stops or ()
    ]


def rolling(**settings):
    return {"kind": "rolling-restart", "settings": settings}


@pytest.mark.parametrize(
    ("fault", "expected", "note"),
    [
        ({"for": "5s"}, (10, 12, 16, 19), ""),
        ({"for": "1ms"}, (10, 12, 13, 16), ""),  # The start waits for the exit.
        ({}, (10, 12, None, None), ""),
        ({"for": "5s", "settings": {"grace": "1s"}}, (10, 11, 16, 19), "SIGKILL"),
        ({"for": "5s", "settings": {"grace": "3s"}}, (10, 12, 16, 19), ""),
        ({"for": "1s", "settings": {"switchover_first": True}}, (14, 16, 17, 20), "nobody can"),
        # As in Kubernetes, the grace period includes the hook.
        (
            {"settings": {"switchover_first": True, "grace": "3s"}},
            (None, 13, None, None),
            "SIGKILL",
        ),
    ],
)
def test_a_stop_passes_through_its_stages(fault, expected, note):
    record = run({"kind": "stop", **fault})
    [window] = record.faults
    assert stages(record) == [(1, *expected)]
    assert seconds(window.until) == expected[-1:]
    assert note in window.note and bool(note) == bool(window.note)


@pytest.mark.parametrize(("settings", "value"), [({}, 7), ({"grace": "1s"}, None)])
def test_only_a_completed_stop_syncs_the_disk(settings, value):
    requests = [
        {"at": "9s", "node": 1, "f": "write", "key": "x", "value": 7},
        {"at": "25s", "node": 1, "f": "read", "key": "x"},
    ]
    stop = {"kind": "stop", "for": "8s", "settings": settings}
    power = {"kind": "crash-host", "nodes": [1], "at": "14s", "for": "1s"}
    record = run(stop, power, requests=requests, workload={"rate": 0})
    assert record.history[-1].result == value
    assert stages(record)[0][3] == 19  # The end of the crash does not start a stopped server.


def test_a_paused_process_gets_the_signal_when_it_resumes():
    record = run({"kind": "pause", "at": "9s", "for": "4s"}, {"kind": "stop", "for": "1s"})
    assert stages(record) == [(1, 13, 15, 16, 19)]


def test_the_start_time_is_a_setting_that_also_applies_to_crashes():
    assert stages(run({"kind": "stop", "for": "5s"}, start_time="7s")) == [(1, 10, 12, 22, 25)]
    crash = {"kind": "crash-host", "for": "5s"}
    assert seconds(run(crash).faults[0].until) == (16,)
    assert seconds(run(crash, start_time=0).faults[0].until) == (15,)
    record = run(crash, start_time="7s", workload={"rate": 5})
    assert seconds(record.faults[0].until) == (22,)
    errors = {op.error for op in record.history if op.node == 1 and 15e6 < op.invoke < 22e6}
    assert errors == {"connection refused"}  # The host is up while the server starts.
    with pytest.warns(InputWarning, match="start_time has no effect"):
        scenario({"kind": "pause", "for": "1s"}, start_time="7s")


@pytest.mark.parametrize(
    ("settings", "stops", "total"),
    [
        ({}, [(2, 10), (0, 17), (1, 24)], 21),
        ({"order": "highest-first"}, [(2, 10), (1, 17), (0, 24)], 21),
        ({"wait": "port"}, [(2, 10), (0, 16), (1, 22)], 18),
        ({"wait": "1s"}, [(2, 10), (0, 13), (1, 16)], 9),
        ({"wait": "port", "down": "10s"}, [(2, 10), (0, 24), (1, 38)], 42),
        ({"switchover_first": True}, [(2, 10), (0, 17), (1, 28)], 25),
    ],
)
def test_a_rolling_restart_follows_its_order_and_waits(settings, stops, total):
    trial = scenario(rolling(**settings))
    record = capray.simulate(trial)
    assert [stage[:2] for stage in stages(record)] == stops
    assert seconds(capray.measure(record)["restart_time"]) == (total,)
    assert [fault.kind for fault in record.scheduled_faults] == ["rolling-restart"]
    assert simulate_in_windows(trial, 0) == record


def test_a_stuck_restart_names_its_node_and_meets_no_requirement():
    record = run(rolling(), {"shape": "0|1,2", "at": "16s"}, duration="40s")
    row = capray.measure(record)
    headline = describe_trial_outcome(summarize_trial(record), "Timed", record)
    assert headline.startswith("The rolling restart did not finish, because it is waiting for node")
    assert "node 2 to catch up" in headline
    assert row["lost_writes"] is None  # This policy does not report what it stores.
    harmless = parse_constraint("availability>=0")
    assert harmless.why_unknown(row) == "the rolling restart did not finish"
    assert harmless.worst_of([row]) is None
    assert parse_constraint("restart_time<=1h").is_violated_by(row)
    assert not harmless.why_unknown(capray.measure(run(rolling())))


def test_failed_requests_leave_out_only_the_clients_of_stopped_nodes():
    plain = {"policy": "abd", "nodes": 3, "start_time": "2s"}
    record = capray.simulate(
        contended({**plain, "faults": [{"at": "2s", **rolling(wait="1s")}]} | {"duration": "9s"})
    )
    down = [(fault.nodes[0], fault.at, fault.until) for fault in record.faults[1:]]
    expected = [
        op
        for op in record.history
        if op.type != "ok"
        and not any(
            op.node == node and at <= (op.complete or op.deadline) and op.invoke < until
            for node, at, until in down
        )
    ]
    assert capray.measure(record)["failed_requests"] == len(expected) > 0


def test_the_nodes_of_one_stop_return_separately():
    faults = [{"kind": "stop", "nodes": [0, 1], "at": "1s", "for": "1s"}]
    faults += [{"kind": "crash-process", "nodes": [1], "at": "1.5s"}]
    record = capray.simulate(
        contended({"policy": "abd", "nodes": 3, "faults": faults, "duration": "4s"})
    )
    row = capray.measure(record)
    assert record.faults[0].until is None
    assert row["lost_writes"] == 0 and not row["write_outage_censored"]


@pytest.mark.parametrize("policy", ["kafka", "mongodb"])
def test_servers_that_are_still_shutting_down_have_lost_no_write(policy):
    stop = {"kind": "stop", "nodes": [0, 1, 2], "at": "3s", "for": "1s"}
    plain = {"policy": policy, "nodes": 3, "workload": {"rate": 2}, "faults": [stop]}
    record = capray.simulate(contended({**plain, "duration": "5s", "quiet": "0s"}))
    assert any(stop.exited is None for stop in record.faults[0].stops)
    assert capray.measure(record)["lost_writes"] == 0


def test_a_short_crash_right_after_an_exit_leaves_the_node_reachable():
    """The network learns of the exit only after the crash has ended, because the links are slow."""
    faults = [{"kind": "stop", "nodes": [2], "at": "2s", "for": "1ms"}]
    faults += [{"kind": "crash-process", "nodes": [2], "at": "2030ms", "for": "60ms"}]
    plain = {"policy": "abd", "nodes": 3, "workload": {"rate": 1}, "link": {"floor": "100ms"}}
    trial = contended({**plain, "faults": faults, "duration": "6s"})
    record = capray.simulate(trial)
    assert {op.type for op in record.history if op.final} == {"ok"}
    assert simulate_in_windows(trial, 0) == record


def test_the_output_states_the_rules_and_the_start_time():
    trial = contended(
        {"policy": "abd", "nodes": 3, "faults": [{"at": "1s", **rolling()}], "duration": "2s"}
    )
    record = capray.simulate(trial)
    setup = dict(list_setup(record, trial))
    assert "no rules of its own" in setup["SIGTERM"] and "0 s" in setup["Start"]
    assert (
        "in all"
        in dict(list_key_metrics(summarize_trial(record), record, capray.measure(record)))[
            "Restart"
        ]
    )
    slow = scenario({"kind": "stop", "for": "1s"}, start_time="7s")
    assert "7 s" in dict(list_setup(capray.simulate(slow), slow))["Start"]


def test_named_faults_take_options_and_leave_time_for_each_other():
    typed = ["rolling-restart,wait=port,start_time=2s", "stop=5s,grace=1s"]
    profiles = list(map(parse_fault_profile, typed))
    assert [profile.typed for profile in profiles] == typed
    plain = {"policy": f"{__name__}:Timed", "nodes": 3, "workload": {"rate": 1}}
    record = capray.simulate(apply_fault_profiles(plain, profiles))
    first, second = record.scheduled_faults
    assert first.until < second.at < second.until < record.end
    assert second.stops[0].start_us == 2 * SECOND and "SIGKILL" in second.note


def test_a_story_has_steps_with_options():
    lines = [
        "1s      stop B with grace=1s for 5s",
        "20s     rolling-restart with wait=port, down=1s",
    ]
    assert [format_step_line(read_step(line)) for line in lines] == lines
    story = story_from_dict(
        {
            "policy": f"{__name__}:Timed",
            "nodes": 3,
            "steps": [*lines, "60s switchover at B with to=C"],
        }
    )
    trial = story.scenario()
    assert trial.faults[2].what.to == 2
    record = capray.simulate(trial)
    assert all(fault.until for fault in record.faults) and len(record.faults) == 6


def test_an_interactive_cluster_restarts_a_stopped_node():
    with capray.Cluster("abd", nodes=3, engine="local") as cluster:
        cluster.write(0, "x", 1)
        cluster.begin(Fault(kind="stop", nodes=(0,)))
        cluster.advance("1s")
        assert cluster.data("x")[0] is None
        cluster.restart(0).advance("1s")
        assert cluster.data("x")[0] == 1


@pytest.mark.parametrize(
    ("policy", "fault", "complaint"),
    [
        ("abd", rolling(switchover_first=True), "abd has no command for a switchover"),
        ("abd", rolling(wait="soon"), "caught-up, port or a duration"),
        ("abd", rolling(wait="30"), "with a unit"),
        ("abd", rolling(order="random"), "leader-last, highest-first"),
        ("abd", {**rolling(), "for": "5s"}, "no duration"),
        ("abd", {"kind": "stop", "period": "5s"}, "no period"),
        ("etcd", {"kind": "switchover", "settings": {"to": 3}}, "a node from 0 to 2"),
    ],
)
def test_an_invalid_planned_fault_is_refused(policy, fault, complaint):
    with pytest.raises(InputError, match=complaint):
        from_dict({"policy": policy, "nodes": 3, "faults": [fault]})


@pytest.mark.parametrize("text", ["stop,wait=port", "pause,grace=1s", "stop,grace=1s,grace=2s"])
def test_an_unknown_or_repeated_option_is_refused(text):
    with pytest.raises(InputError, match="option"):
        parse_fault_profile(text)


def test_a_summary_without_partitions_has_the_configurations_of_every_trial_length():
    def row(label, duration, duration_us=0):
        return {"label": label, "nodes": 3, "duration": duration, "duration_us": duration_us}

    rows = [row("stop", "20s"), row("stop", "30s"), row("rolling", "90s")]
    assert rows_of_point(rows, 3, "20s") == [rows[0], rows[2]]
    assert rows_of_point([*rows, row("cut", "5s", 5 * SECOND)], 3, "20s") == [rows[0]]
