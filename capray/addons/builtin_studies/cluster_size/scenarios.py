"""The scenarios for which by_cluster_size.py draws real trials beside its simulated lines.

Real servers cannot run the simulated scenarios exactly, because they have no remote clients. Each line
therefore lists the digests of its real trials, and those of its simulations on `CHECKED_SIZES`.
"""

from collections.abc import Sequence

from capray.addons.validation.real_comparison import is_measured_scenario
from capray.common.plain_data import Row

CHECKED_SIZES = (3, 9)  # The real clusters have from 3 to 9 nodes.
DIGESTS = {
    "Cassandra ONE, RF=3: Leader's zone": (
        "0abe4cdf26ac49f2c0af74319621e880",
        "5ea3f55cb1a144790bbd0acad1f5c073",
        "8043a1bc852a093595d22353d5a258e0",
    ),
    "Cassandra QUORUM, RF=3: Leader's zone": (
        "29e868b38ceee228ec985ebc4f1e41d7",
        "43ea05cfa8552dc85d83bb84dd78f283",
        "5ddd87be470e574b987112bb1bf7977e",
    ),
    "Kafka acks=all, 3 controllers: Leader's zone": (
        "2bee9cd2220ee983533ca5a1b833dc42",
        "35ddafccdf2ba342e6c203286301fa19",
        "5c5419e3735c977b9559444b85c0d32d",
        "71e28354159cd81204842a4e8f785d4a",
    ),
    "Kafka acks=all, 3 controllers: Random third": (
        "96ec4f740ca980731435b64533ffec02",
        "b197a21408dc51044e87d63f47f04f7b",
        "f0c96790880d6f1130689b04e512707d",
    ),
    "MySQL semisync, promoted after 15 s: Leader's zone": (
        "68c719bfef55583814ad204a9fb83cae",
        "b5e90ff09f7fb24190fb3338c6e6a2c1",
        "b769047fdaeb5054508ec1b60782ac91",
        "dad4e504c3cd5e6ceb03a35ae96ed086",
    ),
    "MySQL semisync, promoted after 15 s: Random third": (
        "09681972ba02ac5db11aa0cde1dc5728",
        "3b0766423f021382c05570b0b7a25129",
        "93549d1be66cc165dda31ca01e4ebe05",
    ),
    "Patroni async, 3 etcd members: Leader's zone": (
        "0efe296dd553b204ca3697b37fabba24",
        "163f03e5fffd39058d7c4f72f59b129f",
        "6db5e5eb1d57c95e13104dd4ce55b1af",
        "baf771284cd51716ebca9b9856c624ff",
    ),
    "Patroni async, 3 etcd members: Random third": (
        "048905f2f5d2ebff77ac87fcc4c51e65",
        "408f7d4b28240e7f2a0f72bcae1727b0",
        "4d59366c68816bf141d522ee129eae2a",
    ),
    "ZooKeeper, 3 voters: Leader's zone": (
        "0b42bcdc113b9cd89ae107fd62852329",
        "5a78fc00cb40319b019ab4777f4fd7ff",
        "631f2b155cbc8dd8f8b6bc1d41c7cec6",
        "957f91f3749a00f658dbd482599badc5",
    ),
    "ZooKeeper, 3 voters: Random third": (
        "3caf641ea70ce26c14e4b72eb8a39cdb",
        "6d52a4e8558a1df2ae80709b6f3857fc",
        "8de376079cd2b267e0d19a22bef59378",
    ),
}


def is_comparable(real: Row, simulated: Sequence[Row]) -> bool:
    """Return whether a real trial and the simulated trials of its line ran the shipped scenarios."""
    digests = DIGESTS.get(real["label"], ())
    line = [it for it in simulated if it["label"] == real["label"] and it["nodes"] in CHECKED_SIZES]
    return all(is_measured_scenario(digests, rows) for rows in ([real], line))
