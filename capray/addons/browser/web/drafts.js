// Keeps a student's code for each exercise in the browser's local storage, so that the code survives
// a click on another exercise. Where storage is forbidden or full, only the address holds the code.

const storageKey = (name) => `capray ${location.pathname.replace(/index\.html$/, "")} ${name}`;

/** Return what is stored under `name`, or an empty object. */
export function stored(name) {
  try {
    return JSON.parse(localStorage.getItem(storageKey(name))) ?? {};
  } catch {
    return {};
  }
}

/** Merge `changes` into what is stored under `name`. Returns whether the browser allowed it. */
export function store(name, changes) {
  try {
    localStorage.setItem(storageKey(name), JSON.stringify({...stored(name), ...changes}));
    return true;
  } catch {
    return false;
  }
}

/** Return the draft of an exercise. `earlier` is a draft that other code has replaced, and
 * `unread` marks code that came with a link and has not been run yet.
 * @returns {{code?: string, earlier?: string, solved?: boolean, unread?: boolean}} */
export const draftOf = (exercise) => stored(`draft ${exercise}`);

export const saveDraft = (exercise, changes) => store(`draft ${exercise}`, changes);
