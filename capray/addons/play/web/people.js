// Draws the named remote clients. Each client stands beside the server that it contacted last, and
// walks over when it switches servers. A key icon marks a client that believes it holds a lock.

import {blocker} from "./money.js";
import {WIDTH, clientBox, draw, fillBox, newest} from "./ring.js";

const LINE = 21; // The height of each line of text above a client's box.
const MOST_ASKING = 3; // The menu offers a lock to at most this many clients.
const APART = 8; // The gap between two clients at the same node.

/** Return the locks that two clients both believe they hold at time `at`.
 * @param {import("./types.js").Animation} animation @param {number} at */
export const holdTogether = (animation, at) => bothHeld(animation, at).filter(({until}) => at < until);

/** Return each overlap, begun by time `at`, in which two clients held the same lock.
 * @param {import("./types.js").Animation} animation @param {number} at */
export function bothHeld({people}, at) {
  const all = people.flatMap(({name, holds}) => holds.map(([since, until, lock]) => ({name, since, until: until ?? Infinity, lock})));
  return all.flatMap((later) => all.filter((earlier) => earlier.lock === later.lock && earlier.name !== later.name
    && earlier.since <= later.since && later.since < earlier.until && later.since <= at).map((earlier) =>
    ({lock: later.lock, names: [earlier.name, later.name], since: later.since, until: Math.min(earlier.until, later.until)})));
}

/** Return the server that a client uses at time `at`, or null.
 * @param {import("./types.js").Person} person @param {number} at */
const server = ({servers_used: used}, at) => used[Math.max(0, newest(used, at))][1];

/** Return [clients that hold `lock`, clients that could request it]. The second list may include
 * one new client from `names`.
 * @param {import("./types.js").Animation} animation @param {string} lock @param {number} at
 * @param {string[]} names */
export function keysTo({people}, lock, at, names) {
  const has = people.filter(({holds}) => holds.some(([since, until, held]) => held === lock && since <= at && at < (until ?? Infinity)))
    .map(({name}) => name);
  const others = people.map(({name}) => name).filter((name) => !has.includes(name));
  const newcomer = names.find((name) => !has.includes(name) && !others.includes(name));
  return [has, [...others, newcomer].slice(0, MOST_ASKING)];
}

/** Return [subject, clause] that explains why a named client is waiting.
 * @param {import("./types.js").Animation} animation @param {import("./types.js").Asked} op
 * @param {number} at */
export function whyWaits(animation, op, at) {
  const person = animation.people.find(({name}) => name === op.who), node = server(person, at);
  if (node === null) return [op.who, "has no server to ask"];
  const isNow = (since, until) => since <= at && (until === null || at < until);
  const isCut = animation.faults.some((fault) => isNow(fault.at, fault.until)
    && fault.blocked.some(([a, b]) => a === person.beside && b === node));
  if (isCut || person.outages.some(([since, until, what]) => isNow(since, until) && what === "is unplugged")) {
    return [animation.names[node], `cannot be reached by ${op.who}`];
  }
  if (op.fate) return blocker(animation, op, at) ? [animation.names[node], `keeps the row for ${blocker(animation, op, at)}`] : [op.who, "is in the middle of a transaction"];
  const other = animation.people.find(({name, holds}) => name !== op.who
    && holds.some(([since, until, lock]) => lock === op.key && since <= at && at < (until ?? Infinity)));
  const looks = animation.looks[node], says = looks[Math.max(0, newest(looks, at))][5];
  return [animation.names[node], op.f === "acquire" && other ? `has given the lock to ${other.name}` : says || "is down"];
}

export class People {
  /** @param {import("./ring.js").Ring} ring */
  constructor(ring) {
    this.ring = ring;
    this.drawn = new Map();
  }

  /** Load the clients of another animation. Clients that are already drawn keep their position.
   * @param {import("./types.js").Animation} animation */
  load(animation) {
    this.animation = animation;
    this.asked = new Map(animation.people.map(({name}) => [name, animation.asked.filter((op) => op.who === name)]));
    for (const [name, {group}] of this.drawn) {
      if (this.asked.has(name)) continue;
      group.remove();
      this.drawn.delete(name);
    }
    for (const {name} of animation.people) if (!this.drawn.has(name)) this.drawn.set(name, this._draw(name));
  }

  _draw(name) {
    const group = draw("g", {class: "person"}), box = clientBox(), holds = draw("g", {class: "holds"}), who = draw("g", {class: "who"});
    const called = draw("text", {class: "called", x: 20, y: 15}, name), ails = draw("tspan", {class: "ails"});
    const lock = draw("text", {x: 22, y: 14});
    called.append(ails);
    holds.append(draw("path", {class: "key", d: "M4 5a4 4 0 1 0 .1 0M8 9h9M13 9v4M17 9v4"}), lock);
    who.append(draw("path", {class: "figure", d: "M8 1a4 4 0 1 0 .1 0zM2 19v-4q0-5 6-5t6 5v4z"}), called);
    group.append(who, holds, box.group);
    this.ring.layers.clients.append(group);
    return {group, who, box, holds, lock, ails};
  }

  show(at) {
    const places = new Map(), together = holdTogether(this.animation, at);
    for (const person of this.animation.people) {
      const node = server(person, at), high = this._write(person, at, together);
      places.set(node, [...(places.get(node) ?? []), [person.name, high]]);
    }
    const stacks = [...places].map(([node, those]) => this._stack(node, those));
    for (const left of [true, false]) apart(stacks.filter(({x}) => x < WIDTH / 2 === left), this.ring);
    for (const {x, y, those} of stacks) this._place(x, y, those);
  }

  /** Update a client's labels and box for time `at`, and return their total height. */
  _write({name, holds, outages}, at, together) {
    const drawn = this.drawn.get(name), ops = this.asked.get(name), op = ops[newest(ops, at, (one) => one.at)];
    const locks = holds.filter(([since, until]) => since <= at && at < (until ?? Infinity)).map(([, , lock]) => lock);
    const both = together.some(({names}) => names.includes(name));
    const ill = outages.find(([since, until]) => since <= at && (until === null || at < until));
    drawn.ails.textContent = ill ? ` ${ill[2]}` : "";
    const verb = this.ring.svg.classList.contains("narrow") ? (both ? "both:" : "") : both ? "both hold" : "holds";
    drawn.lock.textContent = `${verb} ${locks.join(", ")}`.trim();
    drawn.who.setAttribute("class", ill ? "who ill" : "who");
    drawn.holds.setAttribute("class", both ? "holds both" : "holds");
    drawn.holds.setAttribute("visibility", locks.length ? "visible" : "hidden");
    drawn.holds.setAttribute("transform", `translate(0 ${LINE})`);
    fillBox(drawn.box, op, at, op?.at < this.ring.newestAt);
    const top = LINE * (locks.length ? 2 : 1) + 2;
    drawn.box.group.setAttribute("transform", `translate(0 ${top})`);
    return top + (op ? Number(drawn.box.box.getAttribute("height")) : 0);
  }

  /** Return the position of the stack of clients at `node`, which is null for clients without a
   * server. */
  _stack(node, those) {
    const {ring} = this, high = ring.large * those.reduce((sum, [, its]) => sum + its + APART, -APART);
    const [x, middle] = node === null ? [ring.beside(0)[0], ring.bottom] : ring.beside(node);
    return {x, y: middle - high / 2, high, those};
  }

  _place(x, y, those) {
    const {large} = this.ring;
    for (const [name, high] of those) {
      this.drawn.get(name).group.style.transform = `translate(${x}px, ${y}px) scale(${large})`;
      y += (high + APART) * large;
    }
  }
}

/** Move overlapping stacks of clients apart: first downwards, then up from the lower edge. */
function apart(stacks, {top, bottom}) {
  stacks.sort((one, other) => one.y + one.high / 2 - other.y - other.high / 2);
  let free = top;
  for (const stack of stacks) {
    stack.y = Math.max(free, stack.y);
    free = stack.y + stack.high + APART;
  }
  let end = bottom;
  for (const stack of stacks.reverse()) {
    stack.y = Math.min(stack.y, end - stack.high);
    end = stack.y - APART;
  }
}
