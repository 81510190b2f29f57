// The page of `capray play` within this one. Its questions go to the worker in place of a server.
// Only films come from there, never a page: whatever code runs in the worker cannot write into this one.

import {slipOf} from "./carrier.js";

export const $ = (id) => document.getElementById(id);
const SLOW_MS = 300; // an answer that takes longer is said to be under way
const STEP_MS = 1_500; // to read a step of a story that plays by itself
const pause = (ms) => new Promise((go) => { setTimeout(go, ms); });

export class Player {
  /** `moved` is called when the steps on stage have changed. */
  constructor(carrier, moved) {
    Object.assign(this, {carrier, moved});
    this.empty = JSON.parse($("player").textContent);
    this.steps = null; // those that somebody has taken; null: the stage's own
    this.failed = () => {};
    this.answered = () => {};
  }

  /** The player's page with these films, which are JSON. */
  _page(films) {
    const page = new DOMParser().parseFromString(this.empty, "text/html"), shown = JSON.parse(films);
    page.title = shown.title;
    page.getElementById("shown").textContent = JSON.stringify(shown).replaceAll("<", "\\u003c");
    return `<!doctype html>\n${page.documentElement.outerHTML}`;
  }

  /** Put a stage on, with these steps (null: its own). Resolves to what is wrong, or to null. */
  async stage(cast, steps = null) {
    const answer = await this.ask("/stage", cast, {steps});
    if (answer.status !== 200) return slipOf(answer);
    await this.show(cast, answer.body, steps);
    return null;
  }

  /** Show films that are there already; resolves once they play. */
  async show(cast, films, steps = null) {
    const frame = Object.assign(document.createElement("iframe"), {id: "frame", title: "The machines", srcdoc: this._page(films)});
    frame.carry = (path, {body}) => this._carry(cast, path, body);
    frame.addEventListener("load", () => { // and again where somebody starts over
      this.steps = steps;
      this.moved();
    });
    $("stage").replaceChildren(frame);
    while (frame.isConnected && !frame.contentWindow.page?.shown) await pause(20);
  }

  /** Go through the story on stage, step by step, until somebody takes it in hand. */
  async play() {
    const frame = $("frame"), {page} = frame.contentWindow;
    let isLeftAlone = !matchMedia("(prefers-reduced-motion)").matches;
    for (const name of ["pointerdown", "keydown"]) frame.contentWindow.addEventListener(name, () => { isLeftAlone = false; }, true);
    while (isLeftAlone && frame.isConnected && page.step < page.shown.scenes.length - 1) {
      if (!page.running) page.next();
      do await pause(STEP_MS); while (page.running && frame.isConnected);
    }
  }

  /** The page that plays; undefined before there is one. */
  get page() {
    return $("frame")?.contentWindow.page;
  }

  async ask(path, cast, question) {
    const slow = setTimeout(() => $("stage").setAttribute("aria-busy", "true"), SLOW_MS);
    const answer = await this.carrier.ask(path, cast, typeof question === "string" ? question : JSON.stringify(question));
    clearTimeout(slow);
    $("stage").removeAttribute("aria-busy");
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
