// Sends requests to capray, which runs in a web worker. The worker's code comes from engine.js,
// which is stored beside the page.

// A user's code is stopped after this time without a message from the worker.
const SILENT_MS = 15_000;
// On a slow device, the limit is this multiple of the engine's start-up time.
const STARTS_OF_SILENCE = 3;
const STARTING = "The databases are starting in your browser…";
const MISSING = "engine.js is missing beside this page, or could not be loaded";
// After the engine has loaded, neither the page nor the code in its worker may load more scripts.
const NOTHING_MORE = "script-src 'unsafe-inline' 'wasm-unsafe-eval'; worker-src blob:";

/** Build an error response for a request that the worker could not answer. */
const refusal = (says, line = 0) => ({status: 422, kind: "application/json", body: JSON.stringify({says, line})});

export class Carrier {
  /** `tell` is called with progress messages, and with "" when the engine's start-up is over. */
  constructor(tell) {
    this.tell = tell;
    this.turn = Promise.resolve();
    this.silentMs = SILENT_MS;
  }

  /** Queue a request for the worker, and resolve to its {status, kind, body}. `cast` specifies the
   * story and the databases (SessionSpec in worker.py). */
  ask(path, cast, question) {
    this.turn = this.turn.then(() => this._ask(path, cast, question));
    return this.turn;
  }

  /** Start the worker unless it is running. Resolves to an error message, or to "" on success. */
  start() {
    if (!this.started) {
      this.tell(STARTING);
      this.started = this._start().catch((error) => String(error.message ?? error)).then((why) => {
        if (why) this.started = undefined;
        this.tell("");
        return why;
      });
    }
    return this.started;
  }

  async _start() {
    const {source, parts} = await engine();
    const began = performance.now();
    this.worker = new Worker(URL.createObjectURL(new Blob([source], {type: "text/javascript"})));
    return new Promise((done) => {
      const cannot = (why) => done(`The databases cannot start: this browser, or who serves this page, does not let them (${why})`);
      this.worker.onerror = (error) => cannot(error.message ?? "no workers");
      this.worker.onmessage = ({data}) => {
        if (data.failed) cannot(data.failed);
        if (!data.started) return;
        this.silentMs = Math.max(this.silentMs, STARTS_OF_SILENCE * (performance.now() - began));
        done("");
      };
      this.worker.postMessage(parts);
    });
  }

  async _ask(path, cast, question) {
    const why = await this.start();
    if (why) return refusal(why);
    return new Promise((done) => {
      let line = 0, patience;
      const wait = () => {
        clearTimeout(patience);
        if (cast.code === undefined) return;
        patience = setTimeout(() => this._giveUp(line), this.silentMs);
      };
      this.answer = (answer) => {
        clearTimeout(patience);
        this.answer = this.worker.onmessage = null;
        done(answer);
      };
      this.worker.onmessage = ({data}) => {
        line = data.line ?? 0;
        wait();
        if (data.news) this.tell(String(data.news));
        else if (data.failed) this.stop(`Python has ended: ${data.failed}`);
        else if (data.status) this.answer(data);
      };
      wait();
      this.worker.postMessage([path, JSON.stringify(cast), question]);
    });
  }

  /** Stop a silent worker. `line` is the line that it began last, or 0 if that line has finished. */
  _giveUp(line) {
    const why = line ? "Either this line never ends, or this device is slow" : "No endless loop was seen, so this device may be slow";
    this.stop(`The code was stopped after ${Math.round(this.silentMs / 1000)} s. ${why}. The next try gets twice as long.`, line);
    this.silentMs *= 2;
  }

  /** Terminate the worker and fail its pending request. The next request starts a new worker. */
  stop(why, line = 0) {
    if (!this.answer) return;
    this.worker.terminate();
    this.started = undefined;
    this.answer(refusal(why, line));
  }
}

/** Load engine.js and return the worker's source and the engine's parts. A script element is used
 * because that also works for a page opened from the local disk. */
async function engine() {
  if (!globalThis.caprayEngine) {
    await new Promise((onload, fail) => document.head.append(
      Object.assign(document.createElement("script"), {src: "engine.js", onload, onerror: () => fail(new Error(MISSING))})));
    if (!globalThis.caprayEngine) throw new Error(MISSING);
    document.head.append(Object.assign(document.createElement("meta"), {httpEquiv: "Content-Security-Policy", content: NOTHING_MORE}));
  }
  return globalThis.caprayEngine;
}

/** Return the message of a failed response, and the line of the user's code (0 if unknown). */
export function slipOf({status, body}) {
  const {says, line} = status === 422 ? JSON.parse(body) : {says: body, line: 0};
  return {says: String(says), line: Number(line) || 0};
}
