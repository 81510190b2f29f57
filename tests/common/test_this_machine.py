"""capray's view of its machine follows the affinity and the limits of cgroups of both versions."""

import os
import re
import sys

import pytest
from support.layers import FILES, PACKAGE

from capray.common import this_machine

GB = 10**9
V1_PERIOD = {"cpu/cpu.cfs_period_us": "100000"}


@pytest.fixture
def machine(tmp_path, monkeypatch):
    """Return a function that makes this a Linux host with 64 CPUs, 3 GB free and given cgroups."""
    monkeypatch.setattr(sys, "platform", "linux")
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: set(range(64)), raising=False)
    monkeypatch.setattr(this_machine, "PROC", tmp_path / "proc")
    monkeypatch.setattr(this_machine, "CGROUPS", tmp_path / "cgroup")

    def set_up(membership, files):
        texts = {f"cgroup/{name}": text for name, text in files.items()}
        texts["proc/self/cgroup"] = membership
        texts["proc/meminfo"] = f"MemTotal: 9999999 kB\nMemAvailable: {3 * GB // 1024} kB"
        for name, text in texts.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(f"{text}\n")

    return set_up


@pytest.mark.parametrize(
    ("membership", "files", "cpus"),
    [
        ("", {}, 64),
        ("0::/", {"cpu.max": "max 100000"}, 64),
        ("0::/", {"cpu.max": "200000 100000"}, 2),
        ("0::/", {"cpu.max": "50000 100000"}, 1),
        ("0::/", {"cpu.max": "150000 100000"}, 2),
        ("0::/", {"cpu.max": "9900000 100000"}, 64),
        ("0::/a/b:c", {"a/cpu.max": "300000 100000", "a/b:c/cpu.max": "max 100000"}, 3),
        ("0::/a/b", {"a/cpu.max": "800000 100000", "a/b/cpu.max": "400000 100000"}, 4),
        ("0::/a", {"other/cpu.max": "100000 100000"}, 64),
        ("3:cpu,cpuacct:/docker/f0\n0::/", {"cpu/cpu.cfs_quota_us": "200000", **V1_PERIOD}, 2),
        ("3:cpu,cpuacct:/", {"cpu/cpu.cfs_quota_us": "-1", **V1_PERIOD}, 64),
    ],
)
def test_the_tightest_quota_limits_the_cpus(machine, membership, files, cpus):
    machine(membership, files)
    assert this_machine.usable_cpus() == cpus


def test_the_affinity_limits_the_cpus_below_a_quota(machine, monkeypatch):
    machine("0::/", {"cpu.max": "800000 100000"})
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: {4, 5, 6})
    assert this_machine.usable_cpus() == 3


@pytest.mark.parametrize(
    ("membership", "files", "free"),
    [
        ("0::/", {"memory.max": "max", "memory.current": GB}, 3 * GB),
        ("0::/", {"memory.max": 2 * GB, "memory.current": GB // 2}, 1.5 * GB),
        ("0::/a/b", {"a/memory.max": GB, "a/memory.current": 2 * GB}, 0),
        (
            "0::/",
            {"memory.max": 2 * GB, "memory.current": 2 * GB, "memory.stat": f"inactive_file {GB}"},
            GB,
        ),
        (
            "0::/",
            {
                "memory.max": 2 * GB,
                "memory.current": 2 * GB,
                "memory.stat": f"inactive_file {GB // 2}\nactive_file {GB}",
            },
            1.5 * GB,
        ),
        (
            "4:memory:/",
            {
                "memory/memory.limit_in_bytes": 2 * GB,
                "memory/memory.usage_in_bytes": 2 * GB,
                "memory/memory.stat": f"active_file 0\ntotal_active_file {GB}",
            },
            GB,
        ),
        (
            "4:memory:/docker/f0",
            {"memory/memory.limit_in_bytes": 2 * GB, "memory/memory.usage_in_bytes": GB},
            GB,
        ),
    ],
)
def test_free_memory_is_the_limit_less_what_cannot_be_reclaimed(machine, membership, files, free):
    machine(membership, files)
    assert this_machine.free_bytes() == pytest.approx(free, abs=1024)


@pytest.mark.parametrize(("reported", "cpus"), [(8, 8), (None, 1)])
def test_macos_has_cpus_and_memory_but_no_forks(machine, monkeypatch, reported, cpus):
    monkeypatch.setattr(sys, "platform", "darwin")
    monkeypatch.delattr(os, "sched_getaffinity")
    monkeypatch.setattr(os, "cpu_count", lambda: reported)
    assert this_machine.usable_cpus() == cpus
    assert this_machine.free_bytes() == os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    assert not this_machine.may_fork()


def test_no_other_module_asks_the_system_for_its_cpus_or_memory():
    asks = re.compile(r"cpu_count\(|sched_getaffinity|virtual_memory|meminfo|/sys/fs/cgroup")
    assert [path for path in FILES if asks.search(path.read_text())] == [
        PACKAGE / "common/this_machine.py"
    ]
