"""A file is written whole or not at all, by one function."""

import ast
import os
import resource
import stat
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
from support.layers import FILES, PACKAGE

import capray
from capray.common.atomic_write import replace_file, write_file
from capray.errors import InputError


@contextmanager
def room_for(size):
    """No file grows past `size` bytes: to a writer that is a disk which fills up."""
    before = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (size, before[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, before)


@pytest.mark.parametrize("name", ["kept.jsonl", "kept.edn", "kept.jsonl.gz"])
def test_full_disk_leaves_the_existing_history_file_intact(tmp_path, name):
    history = capray.simulate({"policy": "abd", "nodes": 3, "duration": "2s"}).history
    path = tmp_path / name
    capray.write_history(path, history[:3])
    before = path.read_bytes()
    with pytest.raises(OSError, match=name), room_for(len(before) + 20):
        capray.write_history(path, history)
    assert path.read_bytes() == before and list(tmp_path.iterdir()) == [path]


def test_failed_write_names_the_file_and_leaves_no_empty_file(tmp_path):
    with pytest.raises(InputError, match=r"figure: '.*new\.svg' cannot be written"), room_for(4):
        write_file("figure", tmp_path / "new.svg", "longer than four")
    assert not list(tmp_path.iterdir())
    with pytest.raises(InputError, match="it takes a file that can be written"):
        write_file("figure", tmp_path / "nowhere" / "new.svg", "")


def test_replacing_a_file_preserves_symlinks_and_permissions(tmp_path):
    real, link = tmp_path / ("long" * 63), tmp_path / "link"
    real.write_text("old")
    real.chmod(0o600)
    link.symlink_to(real)
    replace_file(link, "né")
    assert link.is_symlink() and real.read_bytes() == "né".encode()
    assert stat.S_IMODE(real.stat().st_mode) == 0o600


def test_named_pipe_is_written_to_instead_of_replaced(tmp_path):
    os.mkfifo(pipe := tmp_path / "pipe")
    reader = os.open(pipe, os.O_RDONLY | os.O_NONBLOCK)
    replace_file(pipe, b"through")
    assert os.read(reader, 99) == b"through" and pipe.is_fifo()
    os.close(reader)


def test_writing_to_dev_stdout_does_not_replace_the_redirected_file(tmp_path):
    code = (
        "from capray.common.atomic_write import replace_file; replace_file('/dev/stdout', 'told')"
    )
    with (tmp_path / "out").open("w+") as out:
        subprocess.run([sys.executable, "-c", code], stdout=out, check=True)
        assert (tmp_path / "out").stat().st_ino == os.fstat(out.fileno()).st_ino
    assert (tmp_path / "out").read_text() == "told"


def test_no_module_writes_files_non_atomically():
    writers = {
        str(path.relative_to(PACKAGE))
        for path in FILES
        if ".write_" in (text := path.read_text())
        for node in ast.walk(ast.parse(text))
        if isinstance(node, ast.Attribute) and node.attr in ("write_text", "write_bytes")
    }
    # That module writes to /proc, whose files cannot be replaced.
    assert writers == {"ray_actors/cluster/forking/server.py"}


def test_writing_to_a_descriptor_in_append_mode_keeps_the_existing_content(tmp_path):
    log = tmp_path / "log"
    log.write_text("first\n")
    with log.open("a") as appended:
        replace_file(f"/dev/fd/{appended.fileno()}", "second\n")
    assert log.read_text() == "first\nsecond\n"


def test_existing_file_with_a_part_suffix_is_not_overwritten(tmp_path):
    (tmp_path / "plot.svg.part").write_text("a download in progress")
    replace_file(tmp_path / "plot.svg", "<svg/>")
    assert (tmp_path / "plot.svg.part").read_text() == "a download in progress"


def test_a_new_file_gets_the_usual_permissions(tmp_path):
    (tmp_path / "usual").touch()
    replace_file(tmp_path / "new", "")
    assert (tmp_path / "new").stat().st_mode == (tmp_path / "usual").stat().st_mode


def test_concurrent_writers_do_not_disturb_each_other(tmp_path):
    shared = tmp_path / "shared"

    def write(letter):
        own = tmp_path / (letter + "x" * 80)
        for _ in range(15):
            replace_file(shared, letter * 20_000)
            replace_file(own, letter * 20_000)
            assert own.read_text() == letter * 20_000
            assert shared.read_text() in {other * 20_000 for other in "abc"}

    with ThreadPoolExecutor(3) as pool:
        list(pool.map(write, "abc"))
    assert len(list(tmp_path.iterdir())) == 4
