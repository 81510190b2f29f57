// The script of an incident's page. "Watch it happen" replaces the three pictures with an animation
// that advances automatically.
const EACH_MS = 2600;
const movie = document.querySelector(".movie"), frames = [...movie.querySelectorAll(".frame")], last = frames.length - 1;
const pause = movie.querySelector('[data-by="0"]'), dots = frames.map(() => document.createElement("i"));
let at = 0, timer = 0;

/** Show the frame with the index `number`, and keep advancing if `runs` is true. */
function show(number, runs) {
  at = Math.max(0, Math.min(last, number));
  frames.forEach((frame, i) => { frame.hidden = i !== at; });
  dots.forEach((dot, i) => dot.classList.toggle("on", i <= at));
  clearTimeout(timer);
  timer = runs && at < last ? setTimeout(() => show(at + 1, true), EACH_MS) : 0;
  pause.textContent = timer ? "Pause" : at === last ? "Again" : "Run";
}

movie.querySelector(".dots").append(...dots);
document.querySelector(".watch").onclick = ({target}) => {
  document.querySelector(".poster").hidden = target.hidden = true;
  movie.hidden = false;
  show(0, true);
  pause.focus({preventScroll: true});
};
movie.onclick = ({target: {dataset: {by}}}) => {
  if (by === "0") show(at === last ? 0 : at, !timer);
  else if (by) show(at + Number(by), false);
};
