// The script of the gallery's front page. A card is animated while it has the pointer or the focus.
// On a touch screen, the card nearest to the middle is animated. Cards stay still if the visitor
// prefers reduced motion.
const STILL = matchMedia("(prefers-reduced-motion: reduce)").matches, EACH_MS = 1700;
let playing = null, timer = 0;

function show(card, number) {
  const frames = card.querySelectorAll(".frame");
  frames.forEach((frame, i) => frame.classList.toggle("on", i === number));
  card.querySelector(".bar").style.width = playing === card ? `${(100 * (number + 1)) / frames.length}%` : "0";
}

function stop() {
  clearInterval(timer);
  const card = playing;
  playing = null;
  if (card) show(card, Number(card.dataset.still));
}

function play(card) {
  if (STILL || playing === card) return;
  stop();
  if (!card) return;
  playing = card;
  let number = 0;
  show(card, 0);
  timer = setInterval(() => {
    number = (number + 1) % card.querySelectorAll(".frame").length;
    show(card, number);
  }, EACH_MS);
}

const cards = [...document.querySelectorAll(".card")];
for (const card of cards) {
  card.onmouseenter = card.onfocus = () => play(card);
  card.onmouseleave = card.onblur = stop;
}
if (matchMedia("(hover: none)").matches) {
  addEventListener("scroll", () => {
    const far = (card) => Math.abs(card.getBoundingClientRect().top + 80 - innerHeight / 2);
    const near = cards.filter((card) => !card.hidden).reduce((least, card) => (far(card) < far(least) ? card : least), cards[0]);
    play(far(near) < 140 ? near : null);
  }, {passive: true});
}

// The three-click demo advances when its button or its picture is clicked.
const ALONE_MS = 1800, steps = [...document.querySelectorAll(".step")];

function turnTo(number) {
  const hadFocus = document.activeElement.closest(".clicks") || steps.some((step) => !step.hidden && step.matches(".waits"));
  steps.forEach((step, i) => { step.hidden = i !== number; });
  if (hadFocus) steps[number].querySelector(".go")?.focus({preventScroll: true});
  if (steps[number].matches(".waits")) setTimeout(() => turnTo(number + 1), ALONE_MS);
}

steps.forEach((step, i) => {
  step.onclick = ({target}) => {
    if (target.closest(".again")) turnTo(0);
    else if (target.closest("button, .on-a .machines, .on-cut .machines")) turnTo(i + 1);
  };
});

// Filter the incidents by kind of failure and by database. Only a few are shown at first.
const FEW = 8, all = document.querySelector(".all"), chips = [...document.querySelectorAll(".chips button")];

function sift(most) {
  const chosen = chips.filter((chip) => chip.ariaPressed === "true").map((chip) => chip.dataset.is);
  const shown = cards.filter((card) => chosen.every((one) => card.dataset.is.split("|").includes(one))).slice(0, most);
  for (const card of cards) card.hidden = !shown.includes(card);
  all.hidden = shown.length === cards.length;
  document.querySelector(".cards + .none").hidden = shown.length > 0;
}

for (const chip of chips) {
  chip.onclick = () => {
    const was = chip.ariaPressed === "true";
    for (const other of chip.parentElement.querySelectorAll("button")) other.ariaPressed = String(other === chip && !was);
    sift();
  };
}
all.onclick = () => {
  for (const chip of chips) chip.ariaPressed = "false";
  sift();
};
sift(FEW);
