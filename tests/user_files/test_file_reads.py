"""capray either finds each file that the user's code reads, or knows that it has not."""

import pytest
from support.git_project import write_files

from capray.user_files.code_strings import parse_statements
from capray.user_files.data_files import find_data_files


@pytest.mark.parametrize(
    ("code", "inputs", "is_complete"),
    [
        ("open('a.json')", "a.json", True),
        ("with open(HERE / 'a.json') as file: json.load(file)", "a.json", True),
        ("name = HERE / 'a.json'; json.loads(name.read_text())", "a.json", True),
        ("load('a.json'); load('b.log')", "a.json b.log", True),
        ("open(self.settings.table)", "c.csv", True),
        ("numpy.load('a.json')", "a.json", True),
        ("os.environ['DEBUG']; open('a.json')", "a.json", True),
        ("open('b.log', 'a').write('x')", "", True),
        ("(HERE / 'b.log').write_text(open('a.json').read())", "a.json", True),
        ("log = HERE / 'b.log'; log.write_text(log.read_text())", "b.log", True),
        ("path = self.disk.read(key); self.connect(path)", "", True),
        ("open('missing.json')", "", False),
        ("ConfigParser().read('missing.ini')", "", False),
        ("open('a.json'); open(computed())", "a.json", False),
        ("load('a.json'); load(computed())", "a.json", False),
        ("name = os.getenv('TABLE', 'a.json'); open(name)", "a.json", False),
        ("numpy.load(HERE / computed())", "", False),
        ("import_module(computed())", "", False),
    ],
)
def test_the_inputs_of_a_metric(tmp_path, monkeypatch, code, inputs, is_complete):
    monkeypatch.chdir(tmp_path)
    write_files(tmp_path, dict.fromkeys(["a.json", "b.log", "c.csv"], ""))
    texts = ["HERE = Path(__file__).parent", f"def metric():\n {code}"]
    if code.startswith("load"):
        texts.append("def load(source): return open(source)")
    spec = {"settings": {"table": "c.csv"}} if "settings" in code else {}
    found = find_data_files(parse_statements(texts), {"metric"}, spec, [], [tmp_path])
    assert {path.name for path in found.inputs} == set(inputs.split())
    assert (not found.unknown_read) == is_complete
