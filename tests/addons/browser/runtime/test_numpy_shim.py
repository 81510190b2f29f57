"""The stand-in for numpy: it has what capray asks on a page's way, and gives the same results.

Where a test here fails since new code asks more of numpy, add that to
capray/addons/browser/runtime/numpy_shim/. With CAPRAY_FULL=1 all incidents are compared, else a few.
"""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import numpy
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from capray.addons.browser.runtime.numpy_shim import functions as stand_in
from capray.addons.play.site.incidents import incidents

PACKAGE = Path(__file__).parents[4] / "capray"
# No page reads foreign histories, draws in blocks, builds a data frame, or runs on Ray.
REACHED = "measures policies record replica scenario simulation"
REACHED += " addons/databases addons/guarantees addons/play addons/searching"
NOT_REACHED = (
    "record/importers/",
    "measures/request_frame.py",
    "simulation/batched_random.py",
    "policies/cassandra/gossip_in_arrays.py",
)
FEW = ("redis-lock-on-both-sides", "dynamo-last-write-wins", "many replicas")


def test_shim_defines_every_numpy_name_that_the_browser_code_uses():
    files = [file for folder in REACHED.split() for file in (PACKAGE / folder).rglob("*.py")]
    asked = {
        f"{name} in {place}"
        for file in files
        if not (place := file.relative_to(PACKAGE).as_posix()).startswith(NOT_REACHED)
        for name in re.findall(r"\bnpt?\.(\w+)", file.read_text(encoding="utf-8"))
        if not hasattr(stand_in, name)
    }
    assert not asked


ALL = ["lesson", *incidents(), "every policy", "a search", "many replicas"]
GROUPS = [ALL[start::3] for start in range(3)] if os.environ.get("CAPRAY_FULL") else [FEW]


@pytest.mark.extended
@pytest.mark.parametrize("names", GROUPS)
def test_replays_metrics_and_counterexamples_are_identical_with_the_shim(names):
    script = Path(__file__).with_name("numpy_shim_run.py")
    runs = [
        subprocess.Popen([sys.executable, script, way, *names], stdout=subprocess.PIPE)
        for way in ("numpy", "stand-in")
    ]
    real, ours = (json.loads(run.communicate()[0] or "null") for run in runs)
    assert list(real) == list(names)
    assert ours == real


TABLE = st.integers(1, 4).flatmap(
    lambda width: st.lists(
        st.lists(st.integers(-5, 5), min_size=width, max_size=width), min_size=1, max_size=4
    )
)
# of a table `a`, its first row `r` and its first column `c`
EXPRESSIONS = """
    a.T[::-1]; a[:, None, :] < a[:, :, None]; (a > c[:, None]).any(axis=1); a[a > 0]; a[c > 0]
    a[np.argsort(c, kind="stable"), None]; a[:, np.flatnonzero(r)]; a[[0, -1], [-1, 0]]
    a.min(axis=1, initial=0); a.argmin(axis=0); (a > 0).sum(axis=0); a.diagonal()
    ~(a > 0) & (a < 3)
    np.maximum.accumulate(a[:-1]); np.maximum.accumulate(r); np.where(a > 0, r, -1); -(-a // 2) % 3
    np.unique(c, return_inverse=True)[1]; np.lexsort((c, c // 3))
    np.bincount(np.abs(r), minlength=3)
    np.searchsorted(np.sort(r), a, side="right"); np.repeat(r, np.abs(r)); np.diff(r)
    np.cumsum(r > 0); np.diff(r, prepend=-1); np.argwhere(a > 0); r.take(a, mode="clip")
    np.divmod(r, 3)[0]; np.divmod(r, 3)[1]; a.T.reshape(-1, len(r)); r[:0].reshape(-1, 3).T
    np.concatenate((r, [9], c)); np.append(r, 7)[1:]; np.array_split(r, 2)[0]; np.clip(a / 2, 0, 1)
    np.interp(r, [-2, 0, 4], [0.0, 0.5, 1.0], left=0.0, right=1.0); np.rint(a / 2); a[:0].T
"""
STATEMENTS = (
    "a[0][:] = a[-1] > 0",
    "np.maximum(a[0], a[-1], out=a[0])",
    "a[c > 0] += r",
    "a[np.arange(len(a)), c % len(r)] = c * 2",
    "a.T[0] = 2.9",
    "a[0].sort()",
    "np.add.at(a[0], c % len(r), c)",
    "np.maximum.at(a[:, -1], r % len(c), r)",
)


@given(TABLE)
@settings(max_examples=settings().max_examples // 3)
def test_shim_array_operations_match_numpy(table):
    def names(np):
        a = np.array(table, np.int64)
        return {"np": np, "a": a, "r": a[0].copy(), "c": a[:, 0].copy()}

    def same(ours, real, code):
        assert (ours.shape, repr(ours.tolist())) == (real.shape, repr(real.tolist())), code

    for code in filter(None, map(str.strip, re.split(r"[;\n]", EXPRESSIONS))):
        ours, real = (eval(code, names(np)) for np in (stand_in, numpy))
        if "np.clip" in code:  # whose ends stay whole numbers
            ours = ours.astype(float)
        same(ours, real + 0.0 if "rint" in code else real, code)  # -0.0 is 0.0
    for code in STATEMENTS:
        ours, real = names(stand_in), names(numpy)
        exec(code, ours), exec(code, real)  # noqa: S102
        same(ours["a"], real["a"], code)


def test_shim_raises_numpys_errors_for_bad_shapes_and_indexes():
    three = stand_in.arange(3)
    with pytest.raises(ValueError, match="broadcast"):
        three + stand_in.arange(2)
    with pytest.raises(IndexError):
        three[3]
    with pytest.raises(IndexError):
        three[[0, 3]]
