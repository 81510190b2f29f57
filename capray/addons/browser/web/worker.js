// The web worker. Its first message has the engine's parts, from which it starts Python. It then
// passes each request in turn to runtime/worker.py. It makes no network requests.

const MOST_PRINTED = 100; // A response includes at most this many of the last printed lines.
const START = `
import sys
sys.path.insert(0, "/capray")
from capray.addons.browser.runtime.numpy_shim import in_place_of_numpy
in_place_of_numpy()
from capray.addons.browser.runtime.worker import Worker
Worker`;
let printed = [], answering, turn = Promise.resolve();

/** Decompress a part of the engine, and wrap it in a Response as if it had been fetched. */
function part(text, type = "application/octet-stream") {
  const bytes = Uint8Array.fromBase64?.(text) ?? bytesOf(atob(text));
  const plain = new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip"));
  return new Response(plain, {headers: {"Content-Type": type}});
}

function bytesOf(text) {
  const bytes = new Uint8Array(text.length);
  for (let at = 0; at < text.length; at += 1) bytes[at] = text.charCodeAt(at);
  return bytes;
}

function print(line) {
  if (printed.push(line.slice(0, 500)) > MOST_PRINTED) printed.shift();
}

async function start(parts) {
  // This throws a clear error if WebAssembly is forbidden.
  const wasm = await WebAssembly.compileStreaming(part(parts.wasm, "application/wasm"));
  WebAssembly.instantiateStreaming = async (_, imports) => ({module: wasm, instance: await WebAssembly.instantiate(wasm, imports)});
  globalThis.fetch = async (url) => (String(url).endsWith("python_stdlib.zip") ? part(parts.stdlib) : new Response(""));
  const python = await loadPyodide({indexURL: NOWHERE, createPyodideModule, jsglobals: {},
    lockFileContents: await part(parts.lock).text(), stdin: () => null, stdout: print, stderr: print});
  python.unpackArchive(await part(parts.capray).arrayBuffer(), "zip", {extractDir: "/capray"});
  return python.runPython(START)((news) => postMessage({news}), (line) => postMessage({line}));
}

onmessage = ({data}) => {
  turn = turn.then(async () => {
    try {
      if (answering) {
        const answer = answering.ask(...data), [status, kind, body] = answer.toJs();
        answer.destroy();
        postMessage({status, kind, body, printed});
        printed = [];
      } else {
        answering = await start(data);
        postMessage({started: true});
      }
    } catch (error) {
      postMessage({failed: String(error.message ?? error).trim().split("\n").at(-1)});
    }
  });
};
