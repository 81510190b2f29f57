// Maps virtual time to screen time. Playback slows down while the messages of a client operation
// are in flight, and speeds up while nothing happens.

export const SECOND = 1_000_000;
const FLIGHT_S = 0.85; // A message takes this many screen seconds to cross a link.
const LONGEST_GAP_S = 3;
const LONGEST_US = SECOND / 2; // At most this much of an operation is shown in slow motion.
// The messages that follow a response end within this time, which is too short to change the
// displayed clock.
const AFTER_US = SECOND / 25;

const SLOW = SECOND / 20;

/** @typedef {{from: number, to: number, pace: number}} Stretch  `pace` is virtual µs per second. */

/** Return the upper median of some numbers, or 0 if there are none. @param {number[]} numbers */
export function median(numbers) {
  const ordered = [...numbers].sort((a, b) => a - b);
  return ordered.length ? ordered[ordered.length >> 1] : 0;
}

/** Return the periods to show in slow motion, in which messages are in flight just after a step's
 * request.
 * @param {import("./types.js").Shown} shown @returns {Stretch[]} */
function watched(shown) {
  const found = [], steps = new Set(shown.scenes.map((scene) => scene.at));
  for (const {animation} of shown.stores) {
    for (const op of animation.asked.filter(({at}) => steps.has(at))) {
      const begun = animation.messages.filter(([sent, arrived]) =>
        sent >= op.at && sent < op.at + LONGEST_US && arrived !== null && arrived < sent + SECOND);
      const flight = Math.max(median(begun.map(([sent, arrived]) => arrived - sent)), 1);
      const over = Math.min(op.ended ?? op.at, op.at + LONGEST_US) + flight / 2;
      for (const [from, to] of begun) if (from <= over) found.push({from, to, pace: flight / FLIGHT_S});
    }
  }
  return found.sort((a, b) => a.from - b.from);
}

/** Return the times at which a named client got a response, or gained or lost a lock.
 * @param {import("./types.js").Shown} shown */
export const turnsOf = ({stores, until}) => stores.flatMap(({animation: {asked, people}}) => [
  ...asked.filter(({who}) => who).map(({ended}) => ended ?? until),
  ...people.flatMap(({holds}) => holds.flatMap(([since, end]) => [since, end ?? until])),
]);

/** Divide all of virtual time into consecutive periods, each with its playback speed.
 * @param {import("./types.js").Shown} shown */
export function stretches(shown) {
  const slow = [];
  for (const one of watched(shown)) {
    const last = slow.at(-1);
    if (last && one.from <= last.to) {
      last.to = Math.max(last.to, one.to);
      last.pace = Math.min(last.pace, one.pace);
    } else slow.push({...one});
  }
  const turns = [0, ...shown.scenes.map((scene) => scene.at), ...turnsOf(shown)].sort((a, b) => a - b);
  const out = [];
  let at = 0;
  const quick = (to) => {
    while (at < to) {
      const next = turns.find((turn) => turn > at);
      const end = Math.min(next ?? to, to);
      const gap = (next ?? 0) - at;
      const seconds = Math.min(LONGEST_GAP_S, Math.max(0.5, gap / SECOND / 2));
      out.push({from: at, to: end, pace: next ? Math.max(gap / seconds, 1) : SECOND});
      at = end;
    }
  };
  for (const one of slow) {
    quick(one.from);
    out.push(one);
    at = one.to;
  }
  quick(Infinity);
  return out;
}

/** Return the time by which the request at `at` has been answered and its messages have arrived,
 * but at most `end`. Return `end` if no request starts at `at`.
 * @param {import("./types.js").Shown} shown @param {Stretch[]} stretches @param {number} at
 * @param {number} end */
export function settled(shown, stretches, at, end) {
  const answers = shown.stores.flatMap(({animation}) =>
    animation.asked.filter((op) => op.at === at).map((op) => op.ended ?? end));
  if (!answers.length) return end;
  const flights = stretches.filter((one) => one.pace < SLOW && one.from >= at && one.from < end);
  return Math.min(end, Math.max(...answers, ...flights.map((one) => one.to)) + AFTER_US);
}

/** Return the virtual time after playing from `at` for `seconds` of screen time. `hurry` multiplies
 * the speed.
 * @param {Stretch[]} stretches @param {number} at @param {number} seconds */
export function later(stretches, at, seconds, hurry = 1) {
  let i = stretches.findIndex((one) => at < one.to);
  while (seconds > 0) {
    const {to, pace} = stretches[i];
    const speed = pace * hurry;
    if (at + speed * seconds <= to) return at + speed * seconds;
    seconds -= (to - at) / speed;
    at = to;
    i += 1;
  }
  return at;
}

/** Return whether playback is in slow motion at time `at`. */
export const isSlow = (stretches, at) => stretches.find((one) => at < one.to).pace < SLOW;

/** Return whether playback is much faster than real time at time `at`. */
export const isFast = (stretches, at) => stretches.find((one) => at < one.to).pace > 1.5 * SECOND;

/** Format microseconds as seconds with one decimal, such as "1.5 s". */
export const seconds = (us) => `${(us / SECOND).toFixed(1)} s`;
