// Embeds the player of `capray play` in an iframe, and routes its requests to the worker instead of
// a server. The worker supplies only animation data and never HTML, so code in the worker cannot inject
// content into this page.

import {slipOf} from "./carrier.js";

export const $ = (id) => document.getElementById(id);
const SLOW_MS = 300; // The page shows that it is busy if a response takes longer.
const STEP_MS = 1_500; // The time to read each step during automatic playback.
const pause = (ms) => new Promise((go) => { setTimeout(go, ms); });

export class Player {
  /** `moved` is called whenever the displayed steps have changed. */
  constructor(carrier, moved) {
    Object.assign(this, {carrier, moved});
    this.empty = JSON.parse($("player").textContent);
    this.steps = null; // The user's steps, or null for the story's original steps.
    this.failed = () => {};
    this.answered = () => {};
  }

  /** Return the HTML of the player with `animations`, a JSON text, embedded. */
  _page(animations) {
    const page = new DOMParser().parseFromString(this.empty, "text/html"), shown = JSON.parse(animations);
    page.title = shown.title;
    page.getElementById("shown").textContent = JSON.stringify(shown).replaceAll("<", "\\u003c");
    return `<!doctype html>\n${page.documentElement.outerHTML}`;
  }

  /** Request and show the animations of the databases in `cast`. If `steps` is null, the story's own
   * steps are used. Resolves to an error, or to null on success. */
  async load(cast, steps = null) {
    const answer = await this.ask("/stage", cast, {steps});
    if (answer.status !== 200) return slipOf(answer);
    await this.show(cast, answer.body, steps);
    return null;
  }

  /** Show animations that are already recorded, and resolve when the player is ready. */
  async show(cast, animations, steps = null) {
    const frame = Object.assign(document.createElement("iframe"), {id: "frame", title: "The machines", srcdoc: this._page(animations)});
    frame.carry = (path, {body}) => this._carry(cast, path, body);
    frame.addEventListener("load", () => { // This also fires when the user starts over.
      this.steps = steps;
      this.moved();
    });
    $("viewer").replaceChildren(frame);
    while (frame.isConnected && !frame.contentWindow.page?.shown) await pause(20);
  }

  /** Play the story step by step, until it ends or the user clicks or presses a key. */
  async play() {
    const frame = $("frame"), {page} = frame.contentWindow;
    let isLeftAlone = !matchMedia("(prefers-reduced-motion)").matches;
    for (const name of ["pointerdown", "keydown"]) frame.contentWindow.addEventListener(name, () => { isLeftAlone = false; }, true);
    while (isLeftAlone && frame.isConnected && page.step < page.shown.scenes.length - 1) {
      if (!page.running) page.next();
      do await pause(STEP_MS); while (page.running && frame.isConnected);
    }
  }

  /** The player's Page object inside the iframe, or undefined before it has loaded. */
  get page() {
    return $("frame")?.contentWindow.page;
  }

  async ask(path, cast, question) {
    const slow = setTimeout(() => $("viewer").setAttribute("aria-busy", "true"), SLOW_MS);
    const answer = await this.carrier.ask(path, cast, typeof question === "string" ? question : JSON.stringify(question));
    clearTimeout(slow);
    $("viewer").removeAttribute("aria-busy");
    this.answered(answer);
    return answer;
  }

  async _carry(cast, path, question) {
    const answer = await this.ask(path === "/page" ? "/films" : path, cast, question);
    if (answer.status !== 200) {
      const slip = slipOf(answer);
      if (answer.status === 422) this.failed(slip);
      return new Response(slip.says, {status: 400});
    }
    if (path === "/page") return new Response(this._page(JSON.stringify({...JSON.parse(answer.body), live: false})));
    const {steps} = JSON.parse(question);
    if (path === "/films" && String(steps) !== String(this.steps)) {
      this.steps = steps;
      this.moved();
    }
    return new Response(answer.body);
  }
}
