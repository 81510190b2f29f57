"""The defaults describe a current cluster that has been running, in every command."""

import tomllib
import warnings

import msgspec
import pytest
from support.command_line import run_cli

from capray import Grid, InputError, Sweep, Variant, read_config
from capray.errors import InputWarning
from capray.explaining.trial.placements import describe_sampling
from capray.policies import POLICIES
from capray.policies.cassandra.replica import Cassandra
from capray.policies.cassandra.settings import CassandraSettings
from capray.scenario.links import LINKS
from capray.scenario.scenario import from_dict
from capray.scenario.stories.story import story_from_dict, story_toml
from capray.scenario.workload import Workload
from capray.simulation.trial import simulate
from capray.sweep.grid import build_trial_scenario, points

PARTITION = {"shape": "majority", "at": "1s", "for": "1s"}


class Unchanged(Cassandra):
    name = "unchanged"


class EightTokens(CassandraSettings, frozen=True):
    num_tokens: int = 8
    strategy: str = "simple"


class WithOwnDefaults(Cassandra):
    Settings = EightTokens


def scenarios_of(*variants, nodes=(3,), durations=("1s",), over=None, **base):
    grid = Grid(nodes=nodes, durations=durations, over=over or {})
    sweep = Sweep(name="defaults", variants=variants, grids=[grid], base=base)
    sweep.validate()
    return [build_trial_scenario(sweep, point, 0) for point in points(sweep)]


def variant(policy, **base):
    return Variant(label=policy, policy=policy, base=base)


@pytest.mark.repeats
@pytest.mark.parametrize("zones", [3, 0])
@pytest.mark.parametrize("nodes", [9, 5, 3])
@pytest.mark.parametrize("policy", POLICIES)
def test_no_note_calls_a_default_untypical(policy, nodes, zones):
    cluster = {"policy": policy, "nodes": nodes, "zones": zones}
    with warnings.catch_warnings(action="error", category=InputWarning):
        scenario = from_dict({**cluster, "faults": [PARTITION], "duration": "3s", "quiet": "0s"})
    record = simulate(scenario, seed=0)
    settings, profile = scenario.policy_settings, scenario.profile
    assert record.history
    assert not profile.size_warning(settings, nodes, nodes)
    assert describe_sampling(scenario) == ""


def test_an_isolated_cassandra_node_serves_its_reads_at_one():
    cut = {"shape": "0,1|2", "at": "1s", "for": "3s"}
    record = simulate(
        from_dict({"policy": "cassandra", "nodes": 3, "faults": [cut], "duration": "4s"}), 0
    )
    assert {op.type for op in record.history if op.node == 2 and op.f == "read"} == {"ok"}


@pytest.mark.parametrize(
    ("policy", "nodes", "zones", "given", "name", "value"),
    [
        ("cassandra", 6, 0, {}, "strategy", "simple"),
        ("cassandra", 6, 3, {}, "strategy", "network_topology"),
        ("cassandra", 6, 3, {"strategy": "simple"}, "strategy", "simple"),
        ("cassandra", 6, 3, {"zones_as_racks": False}, "strategy", "simple"),
        ("mysql", 7, 3, {}, "failover_tool_node", 5),
        ("mysql", 6, 3, {}, "failover_tool_node", -1),
        ("mysql", 6, [4, 2], {}, "failover_tool_node", 3),
        ("mysql", 7, 3, {}, "client_hosts", (0, 1, 2)),
        ("mysql", 7, 3, {}, "client_discovery", True),
        ("mysql", 7, 3, {"client_hosts": [0, 1, 2]}, "client_discovery", False),
        ("patroni", 7, 3, {}, "client_hosts", (0, 1, 2)),
        ("patroni", 7, 3, {}, "client_discovery", True),
        ("patroni", 7, 3, {"standbys": [3, 4]}, "client_hosts", ()),
        ("postgres", 4, 0, {"server": 2}, "all_standbys", (0, 1, 3)),
        ("postgres", 4, 0, {"standby": 3}, "all_standbys", (3,)),
        ("postgres", 4, 0, {"standbys": "none"}, "all_standbys", ()),
        ("mysql", 7, 3, {"client_hosts": "none"}, "client_hosts", ()),
        ("mysql", 7, 3, {"replication": "group"}, "client_hosts", ()),
        ("cloudnativepg", 7, 3, {}, "control_plane", 5),
        ("cloudnativepg", 4, 3, {"standbys": [1, 2]}, "control_plane", -1),
        ("postgres", 3, 0, {}, "rejoin", "never"),
        ("etcd", 3, 0, {}, "version", "3.6"),
        (WithOwnDefaults, 6, 3, {}, "strategy", "simple"),
    ],
)
def test_a_default_suits_the_cluster_unless_the_setting_is_given(
    policy, nodes, zones, given, name, value
):
    scenario = from_dict({"policy": policy, "nodes": nodes, "zones": zones, "settings": given})
    copy = msgspec.structs.replace(scenario, quiet_us=0).resolved()
    assert getattr(scenario.policy_settings, name) == value
    assert getattr(copy.policy_settings, name) == value


def test_a_digest_follows_the_trial_and_not_its_spelling():
    def digest(**settings):
        return from_dict({"policy": "cassandra", "zones": 3, "settings": settings}).digest()

    assert digest() == digest(strategy="network_topology", num_tokens=16, past_reads=1000)
    assert len({digest(), digest(strategy="simple"), digest(past_reads=0)}) == 3


def test_a_subclass_has_the_client_library_of_its_parent():
    [client] = from_dict({"policy": Unchanged, "clients": [{}]}).remote_clients
    assert client.library.name == "cassandra"


@pytest.mark.parametrize(
    ("policy", "name", "text"),
    [
        ("cassandra", "cassandra.yaml", "cluster_name: Test Cluster\nnum_tokens: 16\n"),
        ("etcd", "etcd.conf.yml", "name: default\nheartbeat-interval: 100\n"),
        ("zookeeper", "zoo.cfg", "tickTime=2000\ninitLimit=10\nsyncLimit=5\n"),
        ("mysql", "my.cnf", "[mysqld]\nserver_id=1\n"),
    ],
)
def test_a_run_a_sweep_and_a_stock_file_have_the_same_settings(tmp_path, policy, name, text):
    (tmp_path / name).write_text(text)
    single = from_dict({"policy": policy, "nodes": 5})
    [swept] = scenarios_of(variant(policy), nodes=(5,))
    configured = from_dict(read_config(tmp_path / name, nodes=5).scenario())
    assert swept.policy_settings == single.policy_settings
    assert configured.policy_settings == single.policy_settings


def test_the_experiment_on_cap_uses_the_defaults_of_cassandra():
    from capray.sweep.study_framework.scripts import load_script

    configurations = load_script("cap_tradeoff").CONFIGURATIONS
    assert next(it for it in configurations if it.policy == "cassandra").settings == {}


def test_the_summary_names_the_release(monkeypatch, capsys):
    toml = "{policy='etcd', nodes=1, duration='1s'}"
    assert "version=3.6" in run_cli(monkeypatch, capsys, "run", "--toml", toml)[1]


def test_a_saved_story_keeps_its_defaults():
    raw = {"policy": "etcd", "steps": "1s read x at A"}
    assert tomllib.loads(story_toml(story_from_dict(raw)))["defaults_revision"] == 3
    older = story_from_dict(raw | {"defaults_revision": 0})
    saved = story_from_dict(tomllib.loads(story_toml(older)))
    assert saved.scenario().policy_settings.version == "3.4"


def test_an_older_revision_keeps_the_own_defaults_of_a_subclass():
    raw = {"policy": f"{__name__}:WithOwnDefaults", "steps": "1s read x at A"}
    settings = story_from_dict(raw | {"defaults_revision": 0}).scenario().policy_settings
    assert (settings.num_tokens, settings.past_reads) == (8, 0)


@pytest.mark.parametrize(
    "build",
    [
        lambda: from_dict({"faults": [{"at": "1s", "for": 60}]}),
        lambda: from_dict({"policy": "redis", "settings": {"down_after": 5000}}),
        lambda: from_dict({"policy": "redis", "settings": {"down_after": "5000"}}),
        lambda: scenarios_of(variant("etcd"), durations=[5]),
        lambda: scenarios_of(variant("etcd"), over={"election_timeout": [999_999]}),
        lambda: Sweep(name="bare", variants=[], grids=[], after=20),
    ],
)
def test_a_short_time_without_a_unit_is_refused(build):
    with pytest.raises(InputError, match="a duration with a unit"):
        build()


def test_a_field_in_microseconds_takes_a_bare_number():
    assert from_dict({"faults": [{"at": 0, "for_us": 60}]}).faults[0].for_us == 60


def test_a_partial_workload_extends_the_one_that_it_replaces():
    own = variant("etcd", workload={"total_rate": 6, "deadline_us": 9})
    [scenario] = scenarios_of(own, workload={"rate": 7, "keys": 3, "deadline": "2s"})
    assert scenario.workload == Workload(rate=2, keys=3, deadline_us=9)


def test_a_partial_link_extends_the_one_that_it_replaces():
    lossy = {name: msgspec.structs.replace(link, loss=0.1) for name, link in LINKS.items()}
    assert from_dict({"link": {"loss": 0.1}}).link == lossy["lan"]
    [scenario] = scenarios_of(variant("etcd", link={"loss": 0.1}), link="wan-3dc")
    assert scenario.link == lossy["wan-3dc"]
    [scenario] = scenarios_of(variant("etcd"), over={"link": [{"loss": 0.1}]}, link="wan")
    assert scenario.link == lossy["wan"]
