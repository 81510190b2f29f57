// What became of the clients' requests, in sentences: why one was answered or not, what a cut's two
// sides took, and with what a story ends.

import {seconds} from "./clock.js";
import {bothHeld} from "./people.js";
import {answer, decider, newest, plain, reads, request, writes, wrote} from "./ring.js";

/** @typedef {import("./types.js").Film} Film */
/** @typedef {import("./types.js").Store} Store */
/** @typedef {import("./types.js").Asked} Asked */

const OPEN = /^(needs |has no \w+:)/; // so begins whom a node needs, and it wants its end
export const LACKS = /^(needs |has no )|until it notices/; // what a cut does to a node that nobody asks

/** Why a client was told what it was told, without its node's name.
 * @param {Asked} op @param {number} at */
export function reason(op, at) {
  const [, kind] = answer(op, at);
  const so = {no: "", refused: ", so it refuses", silent: ", so no answer comes", waits: ""}[kind]
    ?? (reads(op) ? ", so it answers" : ", so it says yes");
  return OPEN.test(op.why ?? "") ? op.why + so : op.why ?? "";
}

/** What the copies of a key say, as the picture shows them: each value once. Of the nodes that keep
 * one, those that are up. @param {Film} film @param {string} key @param {number} at @returns {any[]} */
export function copies(film, key, at) {
  const keepers = film.judged.keepers?.[key], said = new Map();
  film.looks.forEach((looks, node) => {
    const [, up, , , holds] = looks[Math.max(0, newest(looks, at))], value = holds[key];
    if (!up || !(keepers ? keepers.includes(node) : value !== undefined)) return;
    const one = Array.isArray(value) ? [...value].sort() : value;
    said.set(plain(one), one);
  });
  return [...said.values()];
}

/** What all copies say, siblings apart, nothing where they are empty; null where they differ.
 * @param {Film} film @param {string} key @param {number} at */
function agreed(film, key, at) {
  const said = copies(film, key, at);
  return said.length === 1 ? [said[0] ?? []].flat().map(plain) : null;
}

/** The write whose value stands alone in the end; undefined where there is none, as in a log.
 * @param {Film} film @param {string} key @param {string[] | null} last */
const winner = (film, key, last) => last?.length === 1
  ? film.asked.findLast((op) => writes(op) && op.f !== "append" && op.key === key && plain(wrote(op)) === last[0]) : undefined;

/** Why one value replaced another. @param {Store} store @param {Asked} op @param {Asked} by */
function replaced({decides}, op, by) {
  const what = {newer: by.at >= op.at ? "the newer note" : "the note dated later", primary: "the primary's note"}[decides];
  const [old, value] = [plain(wrote(op)), plain(wrote(by))];
  return what ? `${value} is ${what}, so it replaces ${old}` : `${value} replaces ${old}`;
}

/** Both values, where a write was told yes after a rival. @param {Film} film @param {Asked} op @param {number} at */
export function bothTold(film, op, at) {
  const pair = film.verdict.rivals.findLast(([, second]) => film.asked[second] === op);
  return pair && op.ended <= at ? pair.map((i) => plain(wrote(film.asked[i]))) : [];
}

/** What became of the nodes' copies after a cut, and its kind; `runs`: time does.
 * @param {Store} store @param {string} key @param {number} healed @param {number} at @param {boolean} runs */
export function mended(store, key, healed, at, runs) {
  const {film} = store, last = agreed(film, key, at), by = winner(film, key, last);
  if (!last) return [runs ? "the copies still differ\u00a0…" : "the copies still differ", "waits"];
  const gone = film.asked.filter((op) => op.key === key && op.at < healed && op.gone <= at);
  if (!gone.length) return [`all copies say ${last.join(" + ") || "nothing"}`, "ok"];
  if (by?.side) return [replaced(store, gone.at(-1), by), "stale"];
  const values = gone.length > 3 ? `${gone.length} writes` : gone.map((op) => plain(wrote(op))).join(" and ");
  return [`${values} ${gone.length > 1 ? "are" : "is"} gone`, "stale"];
}

/** What came of one write, and its kind: stale where it was answered ok and is lost. `last`: what is
 * held in the end, if that is known, and somebody wrote it.
 * @param {Store} store @param {Asked} op @param {string[] | null} last */
function fate(store, op, last) {
  const {film} = store, why = `${decider(film, op)} ${op.then}`;
  const stands = last === null || last.includes(plain(wrote(op))), by = winner(film, op.key, last);
  if (op.type === "ok") {
    if (!op.lost) return [stands ? "was answered ok, and stands" : `was answered ok; ${last.join(" + ") || "a delete"} came after it`, "ok"];
    if (stands) return [`was answered ok: ${why}. But it is lost in the end`, "stale"];
    const lost = by ? replaced(store, op, by) : last.length && op.f !== "append" ? `${last.join(" + ")} replaces it` : "no copy has it";
    return [`was answered ok: ${why}. But ${lost}`, "stale"];
  }
  if (op.no) return [`was answered no: ${why}`, "ok"];
  if (op.type === "fail") return [`was refused: ${why}`, "refused"];
  return [last && stands ? `got no answer: ${why}. It took effect all the same` : `got no answer: ${why}`, "silent"];
}

/** The writes that a story's steps asked during a cut, each with what came of it, and who held one lock.
 * @param {Store} store @param {string} key @param {number} at @param {import("./types.js").Scene[]} scenes */
export function outcome(store, key, at, scenes) {
  const {film} = store;
  const during = film.asked.filter((op) => op.side && op.at <= at && op.ended !== undefined && op.ended <= at);
  const written = film.asked.map((op) => plain(wrote(op))), end = agreed(film, key, at);
  const last = end?.every((value) => written.includes(value)) ? end : null; // a counter holds sums
  const steps = new Set(scenes.map((scene) => scene.at));
  const lines = during.filter((op) => writes(op) && op.key === key && steps.has(op.at)).map((op) =>
    [request(film, op), ...fate(store, op, last)]);
  const locks = bothHeld(film, at);
  lines.push(...locks.map(({names, lock, until, since}) =>
    [names.join(" and "), `both held ${lock} for ${seconds(Math.min(until, at) - since)}`, "stale"]));
  return lines;
}
