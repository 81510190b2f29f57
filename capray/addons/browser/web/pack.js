// A build step that runs under Node.js, in a folder with Pyodide's files and sources.zip. It runs
// addons/browser/packaging/bytecode_archives.py inside Pyodide and writes the two resulting archives.

import {readFileSync, writeFileSync} from "node:fs";
import {fileURLToPath} from "node:url";

const beside = (name) => fileURLToPath(new URL(name, import.meta.url));
const read = (name) => new Uint8Array(readFileSync(beside(name)));

try {
  const {loadPyodide} = await import("./pyodide.mjs");
  const python = await loadPyodide({indexURL: beside("./"), env: {PYTHONHASHSEED: "0"}});
  python.unpackArchive(read("sources.zip"), "zip", {extractDir: "/capray"});
  python.globals.set("stdlib", read("python_stdlib.zip"));
  const [stdlib, capray] = python.runPython(`
import sys
sys.path.insert(0, "/capray")
from capray.addons.browser.packaging.bytecode_archives import archives
archives(stdlib.to_bytes())`).toJs();
  writeFileSync(beside("stdlib.packed"), stdlib);
  writeFileSync(beside("capray.packed"), capray);
} catch (error) {
  const said = String(error.message ?? error).trim();
  console.error(`${said.split("\n").at(-1)}\n${said}`);
  process.exitCode = 1;
}
