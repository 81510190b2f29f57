// JSDoc types for the data that the server sends. They mirror the classes in capray/addons/play/animation/.
// A `Scene` is a step of the story.
// Times are microseconds of virtual time. This file has no code and is not included in the page.

/** @typedef {[at: number, up: boolean, paused: boolean, role: string, holds: Record<string, any>,
 *   doing: string, alive: number[] | null, hindered: boolean]} Look */
/** @typedef {[sent: number, arrived: number | null, src: number, dst: number, label: string,
 *   dropped: string | null]} Sent */
/** @typedef {{node: number | null, f: string, key: string, value?: any, at: number, ended?: number,
 *   type?: string, result?: any, error?: string, side?: string, stale?: boolean, lost?: boolean, gone?: number, why?: string,
 *   effect?: string, value_index?: number, then?: string, is_requirement?: boolean, who?: string, no?: boolean, timed_out?: boolean, fate?: [told: string, kind: string, more: string]}} Asked */
/** @typedef {{rows: string[], on_call: boolean, primaries: [since: number, node: number][],
 *   sheets: [at: number, values: number[], holders: string[], total: string, wrong: boolean][][]}} Bank */
/** @typedef {{name: string, servers_used: [since: number, server: number | null][],
 *   holds: [since: number, until: number | null, lock: string][],
 *   outages: [since: number, until: number | null, what: string][], beside: number | null}} Person */
/** @typedef {{kind: string, shape: string, at: number, until: number | null, groups: number[][],
 *   blocked: [from: number, to: number][], nodes: number[]}} Fault */
/** @typedef {{linearizable: string, broken: {at: number, problem: string, operations: number[],
 *   proof: number | null, instead: any[]} | null,
 *   keepers: Record<string, number[]> | null}} Judged */
/** @typedef {{question: string, truth: string, wrong: string, answer: string, reach: string, moral: string,
 *   figure: [at: number, said: string, truth: string][], rivals: number[][],
 *   is_contested: boolean, is_promised: boolean}} Verdict */
/** @typedef {{until: number, names: string[], looks: Look[][], messages: Sent[], asked: Asked[],
 *   faults: Fault[], judged: Judged, verdict: Verdict, people: Person[], bank: Bank | null}} Animation */
/** @typedef {{title: string, about: string, decides: string, animation: Animation}} Store */
/** @typedef {{at: number, line: string, words: string, do: string, on: string, key: string,
 *   remark: string, says: string, f: string, who: string}} Scene */
/** @typedef {{title: string, opening: string, keys: string[], scenes: Scene[], stores: Store[],
 *   until: number, longest: number, opens_at: number, live: boolean, counts: boolean, answers: string[],
 *   levels: string[], turns: {at: number, says: string}[]}} Shown */
/** What the player shows. `steps` has the visitor's story lines, or is null for the author's. `since`
 * is the time at which the visitor took control, or null while the player follows the story. `key` is
 * the key whose values the nodes show.
 * @typedef {{steps: string[] | null, at: number, since: number | null, key?: string}} View */

export {};
