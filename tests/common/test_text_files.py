"""Text files as editors, shells and other locales save them are one text."""

import gzip
import os
import subprocess
import sys
from pathlib import Path

import pytest

from capray.common.text_files import file_extension, read_text
from capray.errors import InputError

TEXT = 'policy = "é"\nnodes = 3\n'


@pytest.mark.parametrize(
    "encoding",
    ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"],
)
@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("packed", [False, True])
def test_text_reads_the_same_in_any_encoding_line_ending_or_compression(
    tmp_path: Path, encoding: str, line_end: str, packed: bool
) -> None:
    data = TEXT.replace("\n", line_end).encode(encoding)
    file = tmp_path / "file.toml"
    file.write_bytes(gzip.compress(data, mtime=0) if packed else data)
    assert read_text(file) == TEXT


def test_utf_8_is_read_whatever_the_locale_is(tmp_path: Path) -> None:
    (tmp_path / "file.toml").write_bytes(TEXT.encode())
    code = (
        "import locale, sys; from capray.common.text_files import read_text;"
        "assert locale.getencoding().lower() != 'utf-8';"
        "sys.stdout.buffer.write(read_text(sys.argv[1]).encode())"
    )
    plain = {**os.environ, "LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}
    done = subprocess.run(
        [sys.executable, "-c", code, str(tmp_path / "file.toml")],
        env=plain,
        capture_output=True,
        check=True,
    )
    assert done.stdout.decode() == TEXT


@pytest.mark.parametrize(
    ("name", "kind"),
    [
        ("h.edn", ".edn"),
        ("H.EDN", ".edn"),
        ("a.b/H.Edn.GZ", ".edn"),
        ("Sweep.TOML", ".toml"),
        ("h", ""),
        ("h.gz", ""),
    ],
)
def test_file_extension_is_case_insensitive(name: str, kind: str) -> None:
    assert file_extension(name) == kind


@pytest.mark.parametrize(
    ("data", "says"),
    [
        (b"a\nb\x92s\n", ": cannot be read: not UTF-8 or UTF-16 text; save text as UTF-8"),
        (b"PK\x03\x04\x14\0\0\0", ": cannot be read: not UTF-8 or UTF-16 text"),
        (gzip.compress(b"x" * 1000, mtime=0)[:-9], ": cannot be read: the gzip data are truncated"),
        (
            gzip.compress(b"x", mtime=0)[:-8] + b"12345678",
            ": cannot be read: the gzip data are truncated",
        ),
        (None, ": cannot be read: Is a directory"),
    ],
)
def test_unreadable_or_binary_file_is_rejected_with_its_name_and_the_cause(
    tmp_path: Path, data: bytes | None, says: str
) -> None:
    file = tmp_path / "file"
    if data is None:
        file.mkdir()
    else:
        file.write_bytes(data)
    with pytest.raises(InputError) as caught:
        read_text(file)
    assert str(caught.value).startswith(f"{file}{says}")
