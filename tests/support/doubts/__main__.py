"""Print the faults of the outputs that the command line names, or of all outputs."""

import argparse
import os
from pathlib import Path

from .faults import find_faults, states_for
from .outputs import list_outputs, run_output
from .states import DOUBTS

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("outputs", nargs="*", help=", ".join(list_outputs()))
parser.add_argument("--doubts", default=",".join(DOUBTS), help="By default: %(default)s")
parser.add_argument("--keep", type=Path, help="Write each output's texts into this folder.")
options = parser.parse_args()
for output in options.outputs or list_outputs():
    before_s = os.times().children_user
    texts = run_output(output, states_for(options.doubts.split(",")))
    faults = find_faults(texts)
    cpu_s = os.times().children_user - before_s
    print(
        f"{output}: {len(faults)} faults ({cpu_s:.0f} s of CPU)",
        *(f"  {it}" for it in faults),
        sep="\n",
        flush=True,
    )
    for state, sources in texts.items() if options.keep else ():
        options.keep.mkdir(parents=True, exist_ok=True)
        text = "".join(f"==== {source}\n{text}\n" for source, text in sources.items())
        (options.keep / f"{output}.{state}.txt").write_text(text, encoding="utf-8")
