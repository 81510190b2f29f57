// Shows the bank accounts of a story with transactions as the primary sees them: each balance, a
// padlock with the holder's name on each locked row, and the sum.

import {draw, newest} from "./ring.js";
import {make} from "./figures.js";

const PADLOCK = "M4 8V5a4 4 0 0 1 8 0v3M2.5 8h11v7h-11z";
const PAID = 30; // The amount of a payment from the menu.

/** Return the primary's snapshot of the accounts at time `at`.
 * @param {import("./types.js").Bank} bank @param {number} at */
function sheetAt({sheets, primaries}, at) {
  const own = sheets[primaries[Math.max(0, newest(primaries, at))][1]];
  return own[Math.max(0, newest(own, at))];
}

/** Return the name of another client that has locked a row which the transaction `op` needs, or
 * undefined.
 * @param {import("./types.js").Animation} animation @param {import("./types.js").Asked} op
 * @param {number} at */
export function blocker({bank}, op, at) {
  const holders = bank && op.f !== "check" ? sheetAt(bank, at)[2] : [];
  return holders.find((who, i) => who && who !== op.who && op.key.split(",").includes(bank.rows[i]));
}

/** Return the menu's actions for a story with transactions, as [button label, story step].
 * @param {import("./types.js").Animation} animation @param {string} server @returns {[string, string][]} */
export function dealings({bank, people}, server) {
  const [one, other] = bank.rows, names = people.map(({name}) => name), some = names.slice(0, 2);
  const does = bank.on_call ? [[one, other], [other, one]].map(([who, stays]) => [`${who} leaves`, `${who} leaves if ${stays} stays`])
    : some.map((who, i) => [`${who} pays ${PAID}`, `${who} pays ${PAID} from ${one} to ${bank.rows[i + 1] ?? other}`]);
  return [...(other ? does : []), ["Check", `${names.at(-1)} checks ${bank.rows.join(" and ")} at ${server}`],
    ...some.map((who) => [`Unplug ${who}`, `unplug ${who} for 20s`])];
}

export class Accounts {
  constructor() {
    this.element = make("div", {class: "accounts"});
  }

  /** @param {import("./types.js").Animation} animation @param {number} at */
  show({bank}, at) {
    const sheet = bank && sheetAt(bank, at);
    if (sheet === this.sheet) return;
    this.sheet = sheet;
    if (!sheet) return this.element.replaceChildren();
    const [, values, holders, total, wrong] = sheet;
    const rows = bank.rows.map((row, i) => account(row, bank.on_call ? (values[i] ? "on call" : "home") : values[i], holders[i], values[i] < 0));
    if (total) rows.splice(rows.length % 2 ? rows.length : rows.length / 2, 0, account("sum", total, "", wrong, "sum"));
    this.element.replaceChildren(...rows);
  }
}

function account(name, value, holder, wrong, kind = "") {
  const padlock = draw("svg", {viewBox: "0 0 16 16", "aria-label": "locked by"});
  padlock.append(draw("path", {d: PADLOCK}));
  return make("div", {class: `${kind} ${wrong ? "wrong" : ""}`}, make("small", {}, name), make("b", {}, String(value)),
    make("span", {}, ...(holder ? [padlock, holder] : [])));
}
