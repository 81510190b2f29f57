// The player's client for its own server, from which it requests animations and files to save.
// The server keeps no steps, so the page remembers them and the time across a reload.

/** Send a request with `fetch`, or through the enclosing page if that page provides `carry`. */
const carry = (path, question) => (/** @type {any} */ (globalThis.frameElement)?.carry ?? fetch)(path, question);

/** Return the story lines of the steps that are shown, with their comments.
 * @param {import("./types.js").Shown} shown */
export const linesOf = ({opening, scenes}) => [...(opening ? [`# ${opening}`] : []),
  ...scenes.map(({line, remark}) => (remark ? `${line}  # ${remark}` : line))];

export class Server {
  /** `complain` is called with a message for the user, such as an error. */
  constructor(complain) {
    this.complain = complain;
  }

  async _ask(path, steps, at) {
    try {
      const answer = await carry(path, {method: "POST", headers: {"Content-Type": "application/json"},
        body: JSON.stringify({steps, at: Math.floor(at)})});
      if (answer.ok) return answer;
      this.complain(await answer.text());
    } catch {
      this.complain(`capray play has ended. To go on with your steps, start it again with --port ${location.port}`);
    }
    return null;
  }

  /** Request the animations of the story lines `steps`, which reach well beyond the time `at`. If
   * that fails, report the error and return null. */
  async animations(steps, at) {
    return (await this._ask("/films", steps, at))?.json() ?? null;
  }

  async saveStory(shown, at) {
    const story = await (await this._ask("/story", linesOf(shown), at))?.json();
    if (story) {
      keep("story.toml", story.toml, "application/toml");
      this.complain(Object.entries(story.digests).map(([command, digest]) => `${command}: digest ${digest}`).join("\n"));
    }
  }

  async savePage(shown, at) {
    const text = await (await this._ask("/page", linesOf(shown), at))?.text();
    if (text) keep("story.html", text, "text/html");
  }
}

/** Keeps the player's `View` in the tab's history entry, which survives a reload. A reload while
 * the server is down clears that entry, so a view with the visitor's steps also goes into the tab's
 * session storage. */
export class Memory {
  /** `shown` is what the server sent first. A view is recalled only for the same story and
   * databases, because another `capray play` may have taken over the port.
   * @param {import("./types.js").Shown} shown */
  constructor({scenes, stores, opens_at}) {
    this.origin = JSON.stringify([scenes, opens_at, stores.map(({title, about, animation}) => [title, about, animation.names])]);
  }

  keep(view) {
    const state = {origin: this.origin, view};
    history.replaceState(state, "");
    try {
      if (view?.steps) sessionStorage.setItem(this.origin, JSON.stringify(state));
      else sessionStorage.removeItem(this.origin);
    } catch { /* The browser may forbid storage. */ }
  }

  /** Return the view that was kept last, or null. */
  recall() {
    let {state} = history;
    try {
      state ??= JSON.parse(sessionStorage.getItem(this.origin));
    } catch { /* The browser may forbid storage. */ }
    return state?.origin === this.origin ? state.view : null;
  }

  startOver() {
    this.keep(null);
    location.reload();
  }
}

/** Make the browser download `text` as a file. */
function keep(name, text, type) {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([text], {type}));
  link.download = name;
  link.click();
  URL.revokeObjectURL(link.href);
}
