"""What people write otherwise than the pages do, in scenarios, stories and files beside them: it is
read as it was meant, or one line says how it is written."""

from pathlib import Path

import pytest

from capray.errors import InputError, InputWarning
from capray.scenario.latency.distributions import Samples, read_samples
from capray.scenario.latency.regions import read_regions
from capray.scenario.scenario import from_dict
from capray.scenario.stories.steps import format_step_action, read_step
from capray.scenario.toml_format import parse_bandwidth, read_toml

COLUMNS = "source_region,target region,rtt_ms\noslo,lima,190\noslo,cairo,80\nlima,cairo,240\n"
UNITS = "from,to,rtt\noslo,lima,190 ms\noslo,cairo,80 ms\nlima,cairo,240 ms\n"
SQUARE = "rtt,oslo,lima,cairo\noslo,,190ms,80ms\nlima,190ms,,240ms\ncairo,80ms,240ms,\n"


@pytest.mark.parametrize("text", [COLUMNS, UNITS, SQUARE, UNITS.replace("190 ms", "190ms")])
def test_region_latency_tables_are_read_in_various_layouts_and_units(
    tmp_path: Path, text: str
) -> None:
    (tmp_path / "far.csv").write_text(text)
    link = read_regions(str(tmp_path / "far.csv"), "link.regions")
    assert link["names"] == ["oslo", "lima", "cairo"]
    assert link["regions"] == [[0, 95_000, 40_000], [95_000, 0, 120_000], [40_000, 120_000, 0]]


@pytest.mark.parametrize("text", ["from,to,rtt_ms\n", "rtt_ms,oslo,lima\n"])
def test_an_empty_region_latency_table_is_rejected(tmp_path: Path, text: str) -> None:
    (tmp_path / "far.csv").write_text(text)
    with pytest.raises(
        InputError, match=r"far.csv' is not accepted; it takes a file with at least"
    ):
        read_regions(str(tmp_path / "far.csv"), "link.regions")


@pytest.mark.parametrize("clock", ["elapsed_s", "time", "Uptime (s)", "timestamp"])
def test_a_timestamp_column_is_not_mistaken_for_latency(tmp_path: Path, clock: str) -> None:
    (tmp_path / "rtt.csv").write_text(f"{clock},trip_ms\n1,0.4\n2,2\n3,0.4\n")
    with pytest.warns(InputWarning, match="trip_ms is read as the measured time"):
        assert read_samples(Samples(file=str(tmp_path / "rtt.csv")), "x").times_us == (400, 2000)
    (tmp_path / "rtt.csv").write_text(f"{clock},trip\n1,0.4\n2,2\n3,0.4\n")
    with pytest.warns(InputWarning), pytest.raises(InputError, match=r"unit: '' is not accepted"):
        read_samples(Samples(file=str(tmp_path / "rtt.csv")), "x")


@pytest.mark.parametrize("text", ["0.4 ms\n2 ms\n", "trip\n0.4 ms\n2 ms\n"])
def test_a_latency_sample_may_be_followed_by_its_unit(tmp_path: Path, text: str) -> None:
    (tmp_path / "rtt.txt").write_text(text)
    assert read_samples(Samples(file=str(tmp_path / "rtt.txt")), "x").times_us == (400, 2000)


def test_a_sample_file_with_a_count_column_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "rtt.csv").write_text("rtt_ms,count\n0.4,900\n2,100\n")
    with pytest.raises(InputError, match="a line for each measured time, without 'count'"):
        read_samples(Samples(file=str(tmp_path / "rtt.csv")), "x")


def test_an_ambiguous_comma_in_a_file_without_a_header_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "rtt.txt").write_text("0,4 ms\n2,0 ms\n")
    with pytest.raises(InputError, match="a first line that names the columns"):
        read_samples(Samples(file=str(tmp_path / "rtt.txt")), "x")


@pytest.mark.parametrize(
    "word", ["Zeit=4ms", "temps=4 ms", "\u0432\u0440\u0435\u043c\u044f=4\u043c\u0441"]
)
def test_windows_ping_output_is_read_in_any_language(tmp_path: Path, word: str) -> None:
    (tmp_path / "log").write_text(f"10.0.0.2: 32 {word} TTL=57\nMinimum = 4ms, Maximum = 9ms\n")
    assert read_samples(Samples(file=str(tmp_path / "log")), "x").times_us == (2000,)


@pytest.mark.parametrize(
    ("name", "text", "says"),
    [
        (
            "s.toml",
            "nodes = 3\nduration = 4s  # short\n",
            'line 2: 4s needs quotes, as in duration = "4s"',
        ),
        ("s.toml", "policy = etcd\n", 'policy = "etcd"'),
        ("s.toml", "link = { rto = 1s }\n", 'rto = "1s"'),
        ("s.yaml", "nodes: 3\n", "this is YAML"),
        (
            "s.conf",
            "# of north\nelection-timeout: 3\n",
            "`capray policies` lists the settings",
        ),
        ("s.json", '{"policy": "etcd"}', "this is JSON"),
        ("s.toml", "nodes = = 3\n", "at line 1"),
        ("s.xlsx", "PK\x03\x04\x14\0", "a spreadsheet as CSV"),
    ],
)
def test_a_toml_syntax_error_suggests_the_correction(
    tmp_path: Path, name: str, text: str, says: str
) -> None:
    (tmp_path / name).write_text(text)
    with pytest.raises(InputError) as error:
        read_toml(tmp_path / name)
    assert says in str(error.value) and "\n" not in str(error.value)


def test_a_faults_table_with_single_brackets_gets_a_hint_to_use_double_brackets() -> None:
    with pytest.raises(InputError, match=r"\[\[faults\]\], with two brackets"):
        from_dict({"policy": "abd", "faults": {"shape": "halves"}})


def test_bandwidth_is_parsed_in_bits_or_bytes_per_second() -> None:
    rates = {"10Mbit": 1_250_000, "1MB/s": 1_000_000, "500 kbit/s": 62_500, "8bit": 1}
    assert {rate: parse_bandwidth(rate, "x") for rate in rates} == rates


def test_delete_share_and_update_share_may_sum_to_more_than_1() -> None:
    """An update's is of what is neither a read nor a delete."""
    for deletes, updates in ((0.8, 0.2), (0.9, 0.1), (0.5, 1.0)):
        load = {"delete_share": deletes, "update_share": updates}
        raw = {"policy": "etcd", "nodes": 3, "workload": load, "clients": [{"count": 2}]}
        taken = from_dict(raw).workload
        assert (taken.delete_share, taken.update_share) == (deletes, updates)


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("1s ann writes x = 1 at A if nothing", "ann writes x = 1 if nothing at A"),
        ('1s ann writes x = "at B if 2" at A if 1', 'ann writes x = "at B if 2" if 1 at A'),
        ("1s ann writes x = 1 at A for 5s, expect ok", "ann writes x = 1 for 5s at A"),
        ("1s ann writes x = 1 if 2 at A with ONE", "ann writes x = 1 if 2 at A with ONE"),
    ],
)
def test_a_scripted_step_may_give_its_condition_after_the_node(line: str, words: str) -> None:
    assert format_step_action(read_step(line)) == words


def test_a_conditional_write_requires_a_named_client() -> None:
    with pytest.raises(InputError, match="a named client for a conditional write"):
        read_step("1s write x = 1 at A if nothing")
