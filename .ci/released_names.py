"""List the public names of released commits that a checkout no longer offers.

    python .ci/released_names.py CHECKOUT RELEASE [RELEASE ...] [--marked] [--methods] [--json]

Each release is unpacked from the checkout's git history and imported in a process of its own. Its
functions and classes without a leading underscore are then looked up, under their old module path,
in the checkout's working tree. Run it with an interpreter that has the project's dependencies.

A name is reported as

    gone      the module does not import, or has no such name
    changed   a parameter is lost, stands at another position, or is newly required

and marked by what its release said of it:

    **  an `__all__` lists it, or README, docs or experiments import it or give its dotted path
    *   README or docs show the bare name as code, and no other definition bears it (check by eye)

Only signatures are compared: not behaviour, returned values, constants or command-line flags.
Exit status: 1 if a name marked ** is gone or changed, 2 for a wrong argument, otherwise 0.
"""

import argparse
import gc
import importlib
import inspect
import json
import os
import re
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

PACKAGE = "capray"
POSITIONAL = ("POSITIONAL_ONLY", "POSITIONAL_OR_KEYWORD")
VARIADIC = ("VAR_POSITIONAL", "VAR_KEYWORD")
Parameters = list[list[Any]]  # The name, the kind and whether it is required, for each parameter.


# ---- in a child process, with one version of the package on its path ----------------------------
def parameters(thing: Any) -> Parameters | None:
    """Return [name, kind, is_required] for each parameter, or None without a signature."""
    try:
        found = inspect.signature(thing).parameters.values()
    except (TypeError, ValueError, NameError):
        return None
    return [[p.name, p.kind.name, p.default is p.empty] for p in found if p.name != "self"]


def module_names(root: Path) -> Iterator[str]:
    for path in sorted((root / PACKAGE).rglob("*.py")):
        parts = path.relative_to(root).with_suffix("").parts
        parts = parts[:-1] if parts[-1] == "__init__" else parts
        if all(part.isidentifier() and not part.startswith("_") for part in parts):
            yield ".".join(parts)


def describe(root: Path, documented_paths: list[str]) -> dict[str, Any]:
    """Return every public function, class and method that the package under `root` offers.

    `documented_paths` adds the names that a module supplies only through its `__getattr__`.
    """
    names, skipped = {}, []
    for module_name in module_names(root):
        try:
            module = importlib.import_module(module_name)
        except Exception as error:  # noqa: BLE001 (reported: its names are not compared)
            skipped.append(f"{module_name} ({type(error).__name__}: {error})")
            continue
        exported = set(vars(module).get("__all__", ()))
        prefix = f"{module_name}:"
        shown = [path.removeprefix(prefix) for path in documented_paths if path.startswith(prefix)]
        for name in sorted({*vars(module), *exported, *shown}):
            thing: Any = getattr(module, name, None)
            is_definition = inspect.isclass(thing) or inspect.isfunction(inspect.unwrap(thing))
            if name.startswith("_") or not is_definition:
                continue
            home = getattr(thing, "__module__", "") or ""
            if home.partition(".")[0] != PACKAGE:
                continue
            entry = {"exported": name in exported, "defined_here": home == module_name}
            names[f"{module_name}:{name}"] = {**entry, "parameters": parameters(thing)}
            for member in vars(thing) if inspect.isclass(thing) and home == module_name else ():
                method = getattr(thing, member, None)
                if not member.startswith("_") and inspect.isfunction(method):
                    names[f"{module_name}:{name}.{member}"] = {
                        "exported": False,
                        "defined_here": True,
                        "parameters": parameters(method),
                    }
    return {"names": names, "skipped": skipped}


def look_up(paths: list[str]) -> dict[str, dict[str, Any]]:
    """Return the parameters of each `module:name`, or why it cannot be reached."""
    found: dict[str, dict[str, Any]] = {}
    for path in paths:
        module_name, name = path.split(":")
        try:
            thing: Any = importlib.import_module(module_name)
            for part in name.split("."):
                thing = getattr(thing, part)
        except (ImportError, AttributeError) as error:
            found[path] = {"gone": type(error).__name__}
            continue
        if callable(thing):
            found[path] = {"parameters": parameters(thing)}
        else:
            found[path] = {"gone": f"now a {type(thing).__name__}"}
    return found


def child() -> None:
    gc.disable()  # Importing a package creates many objects and almost no garbage.
    request = json.load(sys.stdin)
    root = Path(request["root"])
    sys.path.insert(0, str(root))
    origin = Path(importlib.import_module(PACKAGE).__file__ or "")
    if not origin.is_relative_to(root):
        sys.exit(f"{PACKAGE} was imported from {origin}, not from {root}")
    answer = look_up(request["paths"]) if "paths" in request else describe(root, request["shown"])
    print("\n" + json.dumps(answer))


# ---- in the parent ------------------------------------------------------------------------------
def ask_child(root: Path, **request: Any) -> Any:
    done = subprocess.run(
        [sys.executable, os.path.abspath(__file__), "--child"],
        input=json.dumps({"root": str(root), **request}),
        stdout=subprocess.PIPE,
        text=True,
        check=True,
        env={**os.environ, "PYTHONDONTWRITEBYTECODE": "1"},
    )
    return json.loads(done.stdout.splitlines()[-1])


def signature_change(old: Parameters | None, new: Parameters | None) -> str:
    """Return why a call that fitted `old` may not fit `new`, or an empty string."""
    if old is None or new is None:
        return ""
    new_names, new_kinds = [p[0] for p in new], {p[1] for p in new}
    lost = [name for name, kind, _ in old if kind not in VARIADIC and name not in new_names]
    if "VAR_KEYWORD" in new_kinds:
        lost = []
    lost += [f"*{name}" for name, kind, _ in old if kind in VARIADIC and kind not in new_kinds]
    old_order = [p[0] for p in old if p[1] in POSITIONAL]
    new_order = [p[0] for p in new if p[1] in POSITIONAL]
    moved = []
    for at, name in enumerate(old_order):
        there = new_order[at] if at < len(new_order) else None
        # A new name in its slot, with the old one kept as a keyword, serves both ways of calling.
        is_alias = name not in new_order and there is not None and there not in old_order
        if name in new_names and there != name and not is_alias:
            moved.append(name)
    was_required = {p[0] for p in old if p[2]}
    required = [p[0] for p in new if p[2] and p[1] not in VARIADIC and p[0] not in was_required]
    parts = {"lost": lost, "moved": moved, "now requires": required}
    return "; ".join(f"{what} {', '.join(names)}" for what, names in parts.items() if names)


def documented(root: Path) -> tuple[set[str], set[str]]:
    """Return the `module:name` paths that a release spells out, and the words of its code spans."""
    prose = "\n".join(p.read_text() for p in [*root.glob("README.md"), *root.glob("docs/**/*.md")])
    text = prose + "\n".join(p.read_text() for p in root.glob("experiments/**/*.py"))
    paths: set[str] = set()
    for module, names in re.findall(rf"from ({PACKAGE}[\w.]*) import (\([^)]*\)|.*)", text):
        paths |= {f"{module}:{name}" for name in re.findall(r"(?<!as )\b\w+", names)}
    for dotted in re.findall(rf"\b{PACKAGE}(?:[.:]\w+)+", text):
        parts = re.split(r"[.:]", dotted)
        paths |= {f"{'.'.join(parts[:at])}:{parts[at]}" for at in range(1, len(parts))}
    code = " ".join(re.findall(r"```.*?```|`[^`\n]+`", prose, re.DOTALL))
    return paths, set(re.findall(r"\w+(?:\.\w+)?", code)) | set(re.findall(r"\w+", code))


class Release(NamedTuple):
    """The public names of a released commit, as `module:name` paths."""

    commit: str
    names: dict[str, Any]
    offered: set[str]  # The names that an `__all__` or the documentation lists.
    words: set[str]  # The words that the documentation shows as code.
    skipped: list[str]  # The modules that could not be imported.


def read_release(checkout: Path, release: str) -> Release:
    """Unpack a release from the checkout's history, and return its public names."""
    with tempfile.TemporaryDirectory() as folder:
        root = Path(folder).resolve()
        unused = ":!results", ":!tests"
        archive = subprocess.check_output(["git", "-C", checkout, "archive", release, *unused])
        subprocess.run(["tar", "-x", "-C", root], input=archive, check=True)
        spelled_out, words = documented(root)
        described = ask_child(root, shown=sorted(spelled_out))
    # A name that a module merely imports counts only where the release offered it there.
    names = {
        path: entry
        for path, entry in described["names"].items()
        if entry["defined_here"] or entry["exported"] or path in spelled_out
    }
    offered = {p for p, entry in names.items() if entry["exported"] or p in spelled_out}
    return Release(release, names, offered, words, described["skipped"])


def compare(release: Release, today: dict[str, Any]) -> dict[str, Any]:
    """Report the release's names that are gone or changed in `today`, a result of `look_up`."""
    commit, names, offered, words, skipped = release
    offered_names = {path.split(":")[1] for path in offered}
    bearers = Counter(p.split(":")[1] for p, entry in names.items() if entry["defined_here"])
    broken = []
    for path, entry in names.items():
        name = path.split(":")[1]
        owner, _, method = name.partition(".")
        if method and "gone" in today[path.removesuffix(f".{method}")]:
            continue  # its class is reported
        gone = today[path].get("gone")
        why = gone or signature_change(entry["parameters"], today[path]["parameters"])
        if not why:
            continue
        if method:
            shown = name in words or (owner in offered_names and method in words)
        else:
            shown = name in words and bearers[name] == 1 and ("_" in name or name[0].isupper())
        mark = "**" if path in offered else "*" if shown else ""
        state = "gone" if gone else "changed"
        row = {"path": path, "state": state, "why": why, "mark": mark}
        broken.append({**row, "method": bool(method)})
    total = sum("." not in path.split(":")[1] for path in names)
    counts = {"total": total, "offered": len(offered)}
    return {"release": commit, **counts, "skipped": skipped, "broken": broken}


def show(result: dict[str, Any], only_marked: bool, with_methods: bool) -> None:
    top = [one for one in result["broken"] if not one["method"]]
    states, marks = Counter(one["state"] for one in top), Counter(one["mark"] for one in top)
    print(
        f"{result['release']}: {result['total']} functions and classes ({result['offered']} **); "
        f"{states['gone']} gone, {states['changed']} changed; of these {marks['**']} **, "
        f"{marks['*']} *; also {len(result['broken']) - len(top)} methods"
    )
    for module in result["skipped"]:
        print(f"  not compared: {module}")
    for one in result["broken"] if with_methods else top:
        if one["mark"] or not only_marked:
            print(f"  {one['mark']:2} {one['state']:7} {one['path']}  ({one['why']})")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("checkout", type=lambda text: Path(text).resolve())
    parser.add_argument("releases", nargs="+", metavar="release")
    parser.add_argument("--marked", action="store_true", help="list marked names only")
    parser.add_argument("--methods", action="store_true", help="list methods too")
    parser.add_argument("--json", action="store_true", help="print everything as JSON")
    args = parser.parse_args()
    try:
        releases = [read_release(args.checkout, commit) for commit in args.releases]
        paths = dict.fromkeys(path for release in releases for path in release.names)
        today = ask_child(args.checkout, paths=list(paths))
    except subprocess.CalledProcessError as error:
        parser.error(f"{Path(error.cmd[0]).name} failed with exit status {error.returncode}")
    results = [compare(release, today) for release in releases]
    if args.json:
        print(json.dumps(results, indent=1))
    else:
        for result in results:
            show(result, args.marked, args.methods)
    return int(any(one["mark"] == "**" for result in results for one in result["broken"]))


if __name__ == "__main__":
    if sys.argv[1:] == ["--child"]:
        child()
    else:
        sys.exit(main())
