"""`import capray`: every name that it offers says what it does and shows a call with its answer."""

import doctest
import inspect
import re
import subprocess
import sys
import tomllib

import pytest
from generators.doc_pages import ROOT

import capray

FLAGS = doctest.ELLIPSIS | doctest.NORMALIZE_WHITESPACE
OFFERED = {name: getattr(capray, name) for name in capray.__all__}


@pytest.fixture(scope="module")
def results(tmp_path_factory):
    """A folder with `results/mine`, as `run_sweep`'s own example leaves it."""
    folder = tmp_path_factory.mktemp("face")
    sweep = capray.Sweep(
        name="mine",
        variants=(capray.Variant(label="register", policy="abd"),),
        grids=(capray.Grid(nodes=(3,), durations=("0s", "1s")),),
        seeds=1,
        after_us=1_000_000,
    )
    capray.run_sweep(sweep, folder / "results" / "mine", engine="local")
    return folder


@pytest.mark.repeats
@pytest.mark.slow
@pytest.mark.parametrize("name", OFFERED)
def test_every_public_name_has_a_passing_doctest(name, results, monkeypatch):
    monkeypatch.chdir(results)
    text = inspect.getdoc(OFFERED[name]) or ""
    examples = doctest.DocTestParser().get_doctest(text, OFFERED, name, None, 0)
    assert examples.examples, "it shows no call"
    said = []
    runner = doctest.DocTestRunner(verbose=False, optionflags=FLAGS)
    runner.run(examples, out=said.append)
    assert not runner.summarize(verbose=False).failed, "".join(said)


def test_every_public_function_has_full_type_annotations():
    for name, thing in OFFERED.items():
        if inspect.isfunction(thing):
            signature = inspect.signature(thing)
            assert signature.return_annotation is not inspect.Signature.empty, name
            for parameter in signature.parameters.values():
                assert parameter.annotation is not inspect.Parameter.empty, (name, parameter)


def test_importing_capray_loads_no_heavy_libraries():
    code = "import sys, capray; print({'numpy', 'ray', 'plotly', 'polars'} & set(sys.modules))"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout.strip() == "set()"


def test_unknown_name_raises_attribute_error():
    with pytest.raises(AttributeError, match="no attribute 'Clutser'"):
        _ = capray.Clutser


def test_version_has_a_single_source_and_heads_the_changelog():
    pyproject = tomllib.loads((ROOT / "pyproject.toml").read_text())
    assert pyproject["tool"]["setuptools"]["dynamic"]["version"]["attr"] == "capray.version.VERSION"
    headings = re.findall(r"^## (\d\S+)", (ROOT / "CHANGELOG.md").read_text(), re.MULTILINE)
    assert headings[0] == capray.__version__
