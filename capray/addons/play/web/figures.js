// The running metrics below each cluster: availability, stale reads, whether the replicas have
// converged, and whether the history is linearizable so far.

import {seconds} from "./clock.js";
import {copies} from "./outcome.js";
import {PHONE, answered, isAnswered, newest, plain, reads, request} from "./ring.js";

const MOST_VALUES = 2; // If replicas hold more distinct values, only their number is shown.
const TITLES = [
  ["answered", "Answered", "Of all that was asked since the start, how much was answered (availability); below, what was asked while the network was cut (a network partition), by side"],
  ["stale", "Out of date", "Of all reads answered since the start, how many said what had been overwritten before (stale reads)"],
  ["alike", "Copies alike?", "Whether all machines that are up and keep a copy hold the same at this moment (the replicas have converged)"],
  ["one", "One truth?", "Whether a single copy could have given all the answers so far (linearizability). It says nothing of who did not ask. “So far” means that the database does not promise it, or that a later answer may show the damage"],
];
// The standard term beside each plain title. A phone has room for it only in the tooltip.
const TERMS = {answered: "availability", stale: "stale reads", alike: "converged", one: "linearizable"};

/** Create an HTML element with attributes, event listeners ("onclick") and children. */
export function make(name, attributes = {}, ...inside) {
  const element = document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) {
    if (key.startsWith("on")) element.addEventListener(key.slice(2), value);
    else if (key.startsWith("aria-")) element.setAttribute(key, String(value));
    else if (value !== false && value !== undefined) element.setAttribute(key, value === true ? "" : value);
  }
  element.append(...inside.filter((one) => one !== null));
  return element;
}

const sideName = (side, names) => side.split(",").map((node) => names[Number(node)]).join(",");

/** Count the requests up to time `at` and their successes, in total and for each side of a network
 * partition. The total also counts failures, reads and stale reads.
 * @param {import("./types.js").Animation} animation @param {number} at */
export function served(animation, at) {
  const total = {ok: 0, all: 0, failed: 0, stale: 0, reads: 0}, sides = new Map();
  for (const op of animation.asked) {
    if (op.at > at) break;
    const ended = op.ended !== undefined && op.ended <= at, ok = ended && isAnswered(op);
    const side = op.side ? sideName(op.side, animation.names) : "";
    if (side && !sides.has(side)) sides.set(side, {ok: 0, all: 0});
    for (const tally of side ? [total, sides.get(side)] : [total]) {
      tally.all += 1;
      tally.ok += Number(ok);
    }
    total.failed += Number(ended && !ok);
    total.reads += Number(ok && reads(op));
    total.stale += Number(ok && (op.stale ?? false));
  }
  return {total, sides};
}

/** Describe the operations that prove a history not linearizable. Each entry is a sentence and, for
 * the decisive read, what a linearizable store would have returned.
 * @param {import("./types.js").Animation} animation @returns {[string, string][]} */
export function proof(animation) {
  const {operations, proof: decisive, instead} = animation.judged.broken;
  return [...operations].sort((a, b) => animation.asked[a].at - animation.asked[b].at).map((i) => {
    const op = animation.asked[i];
    return [`${seconds(op.at)}: ${request(animation, op)}: ${answered(op, Infinity)}`,
      i === decisive ? `One copy would have said ${instead.map(plain).join(" or ")}.` : ""];
  });
}

export class Figures {
  /** `why` is called with an animation to show the evidence that it is not linearizable. */
  constructor(why) {
    this.why = why;
    this.element = make("dl", {class: "figures"});
    const sides = make("dd", {class: "sides"});
    this.rows = Object.fromEntries(TITLES.map(([name, title, meaning]) => {
      const value = make("dd"), term = make("span", {class: "term"}, ` (${TERMS[name]})`);
      this.element.append(make("div", {title: meaning}, make("dt", {}, title, term), value, name === "answered" ? sides : ""));
      return [name, value];
    }));
    this.rows.sides = sides;
    this.said = {};
  }

  /** Switch to another animation or key. @param {import("./types.js").Animation} animation @param {string} key */
  load(animation, key) {
    this.animation = animation;
    this.key = key;
    this.said = {};
  }

  _say(name, text, kind = "") {
    if (this.said[name] === text) return;
    this.said[name] = text;
    this.rows[name].className = kind;
    this.rows[name].textContent = text;
  }

  /** Show whether the replicas agree at time `at`, and their values if they differ. */
  _alike(at) {
    const said = copies(this.animation, this.key, at), differ = said.length > 1;
    const values = said.length > MOST_VALUES ? `${said.length} values` : said.map(plain).join(", ");
    this._say("alike", differ ? (PHONE.matches ? "no" : `no: ${values}`) : said.length ? "yes" : "–");
  }

  /** Show the metrics at time `at`. */
  show(at) {
    const {total, sides} = served(this.animation, at);
    this.element.classList.toggle("empty", !total.all);
    this._say("answered", total.all ? `${total.ok} of ${total.all}` : "–", total.failed ? "bad" : "");
    const cut = [...sides].map(([side, {ok, all}]) => `${side} ${ok} of ${all}`).join(" · ");
    this._say("sides", cut && `while cut: ${cut}`, "sides");
    this._say("stale", total.reads ? `${total.stale} of ${total.reads}${PHONE.matches ? "" : ` read${total.reads === 1 ? "" : "s"}`}` : "–", total.stale ? "stale" : "");
    this._alike(at);
    const {broken} = this.animation.judged, {figure} = this.animation.verdict;
    const [, said, truth] = figure[newest(figure, at)];
    const over = truth === "no" && broken && broken.at <= at;
    this._say("one", total.all ? said : "–", total.all && truth !== "yes" ? "stale" : "");
    if (!over && this.rows.one.querySelector("button")) this.rows.one.textContent = said;
    if (over && !this.rows.one.querySelector("button")) {
      this.rows.one.append(" ", make("button", {onclick: () => this.why(this.animation)}, "why?"));
    }
  }
}

/** Return [node names, status] for each distinct node status at time `at`. With `onlyHindered`,
 * return only those of running nodes that lack a quorum, a leader or a peer.
 * @param {import("./types.js").Animation} animation @param {number} at
 * @param {boolean} onlyHindered */
export function doings(animation, at, onlyHindered) {
  const said = new Map();
  animation.looks.forEach((looks, node) => {
    const [, up, paused, , , doing, , hindered] = looks[Math.max(0, newest(looks, at))];
    if (onlyHindered && (!up || paused || !hindered)) return;
    const line = !up ? "is down" : paused ? "stands still" : doing;
    if (line) said.set(line, [...(said.get(line) ?? []), animation.names[node]]);
  });
  return [...said].map(([line, who]) => [who.length > 6 ? `${who.length} machines` : who.join(", "), line]);
}
