"""Read the configuration of etcd from its file, flags or variables, and from Bitnami's chart.

- Flags and variables apply unless etcd has a `config-file`.
- Bitnami's image reads `/opt/bitnami/etcd/conf/etcd.yaml`, and its variables `ETCD_CFG_*` leave the
  answer unconfirmed. The other images read no file by themselves.
- The releases 3.5.0 to 3.5.36, 3.6.0 to 3.6.17 and 3.7.0 to 3.7.4 lack the timeout on a member's
  streams, so their tags select `stream_timeout=165s`. The model then overestimated the recovery of
  one real trial, which is why the premise `recovery` stays open.
"""

import re

from capray.addons.configs.cluster import NODES, Affects, Draft
from capray.addons.configs.contradictions import check_member_list, require_one_cluster
from capray.addons.configs.entries import Section
from capray.addons.configs.file_formats.bitnami import GRACE, VARIABLES, chart_section
from capray.addons.configs.file_formats.yaml_cursor import Cursor
from capray.addons.configs.format import (
    Chart,
    ConfigFormat,
    Image,
    ReadPaths,
)
from capray.addons.configs.harm import Harm
from capray.addons.configs.premise import (
    RELEASE,
    Premise,
    has_several_nodes,
    nodes_premise,
    reads_premise,
    release_premise,
)
from capray.addons.configs.topology import count_listed, count_servers, image_version
from capray.addons.configs.values import keys_by_name
from capray.policies.etcd.releases import KEEPALIVE_TIMEOUT, lacks_stream_timeout


def _prepare(draft: Draft) -> None:
    """Drop the containers that only use etcd's image, and the keys that a file switches off."""
    if draft.value("initial-cluster") and not all(server.is_guessed for server in draft.servers):
        draft.sections = [section for section in draft.sections if not section.is_guessed]
    for section in draft.sections:
        if draft.value("config-file", section=section):
            _ignore_flags_and_variables(draft, section)


def _ignore_flags_and_variables(draft: Draft, section: Section) -> None:
    """Drop the settings that a member ignores because it has a file (see `etcd --help`)."""
    keys = keys_by_name("etcd")
    ignored = [
        entry
        for entry in section.entries
        if entry.place and entry.place.form in ("env", "flags") and entry.names[1] in keys
    ]
    section.entries = [entry for entry in section.entries if entry not in ignored]
    section.homes = {}
    if ignored:
        draft.notes.append("Flags and variables have no effect on a member with a config-file.")


def _count_members(members: str) -> int:
    """Count the members in initial-cluster, which lists a member once for each of its URLs."""
    names = {member.partition("=")[0].strip() for member in members.split(",")}
    return count_listed(members) if "$" in "".join(names) else len(names - {""})


def complete_etcd(draft: Draft) -> None:
    """Count the members, and take the version from the image, because it decides pre-vote."""
    members = draft.value("initial-cluster")
    lists = [draft.value("initial-cluster", section=section) for section in draft.sections]
    require_one_cluster((re.findall(r"=([^,\s]+)", text) for text in lists), "initial-cluster")
    sizes = list(map(_count_members, lists))
    listed = max(sizes, default=0)  # A member that joined later has a longer list.
    containers = count_servers(draft, members)
    check_member_list(draft, containers, listed, "initial-cluster")
    founders = [
        size
        for section, size in zip(draft.sections, sizes)
        if size and draft.value("initial-cluster-state", section=section) != "existing"
    ]
    if len(set(founders)) > 1:
        draft.guess(
            NODES, "the longest of the members' different lists in initial-cluster is right"
        )
    state = draft.entry("initial-cluster-state")
    is_joining = state and state.value == "existing"
    if state and is_joining and not founders:
        draft.apply("initial_cluster_state", "existing", state, "initial-cluster-state")
    if listed and (is_joining or listed == 1):  # An example is kubeadm's etcd.yaml.
        draft.guess(NODES, "no member has joined since initial-cluster was written")
    draft.set_nodes(listed if listed > 1 and not is_joining else max(containers, listed))
    version = image_version(draft)
    if draft.is_older_than(3):
        draft.guess(RELEASE, "etcd 2 follows the rules of version 3")
        draft.assume("The oldest model is that of etcd 3.4.", version="3.4")
    elif len(version) > 1 and version[0] == 3:
        modelled = f"3.{min(max(version[1], 4), 6)}"
        draft.assume(f"The image's tag selects the model of etcd {modelled}.", version=modelled)
    if _has_late_recovery(draft):
        note = "This release of etcd notices a silent peer only through TCP's keepalive."
        draft.assume(note, stream_timeout=KEEPALIVE_TIMEOUT)


def _has_late_recovery(draft: Draft) -> bool:
    return has_several_nodes(draft) and lacks_stream_timeout(draft.version)


def _read_chart(values: Cursor) -> list[Section]:
    file = values["configuration"]  # With a file, etcd ignores its variables.
    count = values["replicaCount"].count(1)
    renders = (GRACE,) if file else (VARIABLES, GRACE)
    section = chart_section(
        values, "etcd 12.0", file.document(), count, tag="3.6.4", renders=renders
    )
    home = file.place("text") if file else values[VARIABLES].place("env", "ETCD_")
    section.homes["etcd.conf.yml"] = home
    return [section]


PREMISES = (
    nodes_premise("`etcdctl member list`"),
    reads_premise(
        "read_consistency",
        "linearizable or serializable",
        "whether your clients send serializable reads",
    ),
    release_premise(
        "etcd {version} with stream_timeout={stream_timeout}",
        "`etcdctl endpoint status`",
        "give the release with --set version=3.4, 3.5 or 3.6 and --set stream_timeout=5s (but 165s "
        "for 3.5.0 to 3.5.36, 3.6.0 to 3.6.17 and 3.7.0 to 3.7.4)",
        ("version", "stream_timeout"),
    ),
    Premise(
        "recovery",
        "members recover from a partition as with stream_timeout={stream_timeout}, which was too "
        "slow in one real trial",
        "`etcdctl endpoint health` after a partition",
        "give your own value with --set stream_timeout=TIME",
        ("stream_timeout",),
        "recovery",
        _has_late_recovery,
    ),
)
FORMAT = ConfigFormat(
    names="etcd",
    priority=10,
    server_keys=r"(?:initial_cluster|listen_peer_urls|listen_client_urls)$",
    prefixes="etcd",
    publishers="coreos|etcd-development",
    servers="etcd",
    clients="etcdctl",
    tools="etcdkeeper",
    is_yaml=True,
    not_modelled={
        "unsafe-no-fsync": "false",
        "force-new-cluster": "false",
        "raft-read-timeout": "5s",
        "proxy": Harm(
            "makes a process that is simulated as a member only forward requests",
            Affects.OUTAGES,
            # In a deployment's files, the same word also has other meanings.
            safe=lambda value: value.lower() not in ("on", "readonly"),
        ),
    },
    harmless="raft-read-timeout",
    affects_outages=("raft-read-timeout",),
    data_paths="data-dir wal-dir",
    known_keys="""name data-dir wal-dir listen-peer-urls listen-client-urls advertise-client-urls
        initial-advertise-peer-urls initial-cluster-token listen-metrics-urls quota-backend-bytes
        auto-compaction-mode auto-compaction-retention max-snapshots max-wals cert-file key-file
        trusted-ca-file client-cert-auth peer-cert-file peer-key-file peer-trusted-ca-file
        peer-client-cert-auth log-level logger log-outputs enable-v2 enable-pprof""",
    charts=(
        Chart(
            "etcd", "Bitnami", _read_chart, ("auth.rbac", "disasterRecovery", "autoCompactionMode")
        ),
    ),
    container_homes=(("", "etcd.conf.yml", "ETCD_"),),
    server_files=("etcd.conf.yml",),
    identity=("name",),
    prepare=_prepare,
    images=(Image("", r"ETCD_\w+"),),  # etcd reads these variables itself.
    complete=complete_etcd,
    premises=PREMISES,
    fold_key=str.lower,
    # See the JSON tag of SnapshotCatchUpEntries in embed/config.go.
    file_spellings={
        "experimental-snapshot-catchup-entries": "experimental-snapshot-catch-up-entries"
    },
    read_paths=(
        ReadPaths("(?:coreos|etcd-development)/etcd"),
        ReadPaths("bitnami", r"/opt/bitnami/etcd/conf/etcd\.yaml"),  # See etcd-env.sh.
    ),
)
