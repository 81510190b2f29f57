// own.html, and a course's page: a policy in a text field, beside the machines that run it. The
// address keeps code and clicks; code that comes by an address runs by a click alone.

import {NOT_WHOLE, address, copyLink, keep, unpacked} from "./address.js";
import {Carrier, slipOf} from "./carrier.js";
import {Editor} from "./editor.js";
import {$, Player} from "./player.js";

const THEIRS = "This code came with the link. Read it, and press Run if you want it to run in your browser.";
const many = (count, noun) => `${count} ${noun}${count === 1 ? "" : "s"}`;

class Own {
  constructor() {
    const tasks = JSON.parse($("tasks").textContent);
    this.task = tasks.find(({name}) => name === address().get("do")) ?? tasks[0];
    this.carrier = new Carrier((news) => this.tell(news));
    this.player = new Player(this.carrier, () => this.keep());
    this.player.failed = (slip) => this.editor.wrong(slip);
    this.player.answered = ({printed}) => this._printed(printed);
    this.editor = new Editor(() => this.do(() => this.run()), () => this.keep());
    this.told = ""; // the story on stage, in TOML: what broke this code, or code before it
    this.searches = 0; // that found nothing: the next one tries other schedules
    this.turn = Promise.resolve();
    for (const id of ["run", "break", "check", "clear"]) $(id).addEventListener("click", () => this.do(() => this[id]()));
    $("nodes").addEventListener("change", () => this.isTheirs || this.do(() => this.clear()));
    $("stop").addEventListener("click", () => this.carrier.stop(""));
    $("link").addEventListener("click", async () => this.tell(await copyLink("your code and your clicks")));
  }

  tell(text, kind = "") {
    $("news").textContent = text;
    $("news").className = kind;
  }

  async open() {
    const {task} = this, words = address();
    this._task(task);
    this.carrier.start();
    const texts = await Promise.all(["code", "told", "steps"].map((name) => unpacked(words.get(name)))).catch(() => null);
    const [code, told, steps] = texts ?? [null, null, null];
    this.editor.load(code ?? task.code, task.checks.length ? "# your turn" : "(Replica):");
    this.told = told ?? "";
    this.player.steps = steps?.split("\n") ?? null;
    $("nodes").value = words.get("nodes") ?? 3;
    this.isTheirs = code !== null;
    if (this.isTheirs) $("stage").textContent = THEIRS;
    else await this.do(() => this.run());
    if (!texts) this.tell(NOT_WHOLE, "wrong");
    else if (words.has("do") && words.get("do") !== task.name) this.tell(`There is no exercise “${words.get("do")}” here`, "wrong");
  }

  /** Its title and text, in which `this` is code. */
  _task({name, title, task, checks, faults}) {
    document.title = $("title").textContent = title;
    $("task").replaceChildren(...task.split(/\n\s*\n/).map((text) => {
      const paragraph = document.createElement("p");
      paragraph.append(...text.split("`").map((part, at) => (at % 2 ? Object.assign(document.createElement("code"), {textContent: part}) : part)));
      return paragraph;
    }));
    $("check").hidden = !checks.length;
    $("break").classList.toggle("main", !checks.length);
    $("by").options[0].textContent = `by ${faults.join(", ")}`;
    for (const link of document.querySelectorAll("nav a[data-task]")) if (link.dataset.task === name) link.setAttribute("aria-current", "page");
  }

  get cast() {
    return {code: this.editor.code, told: this.told, nodes: Math.round($("nodes").value) || 3};
  }

  /** Do what a button says, after what was pressed before. It resolves to a mistake, or to nothing. */
  do(does) {
    this.isTheirs = false;
    this.turn = this.turn.then(async () => {
      document.body.classList.add("working");
      this.editor.wrong(null);
      $("printed").hidden = true;
      if (!await this.carrier.start()) this.tell("");
      const slip = await does().catch((error) => ({says: String(error), line: 0}));
      if (slip) {
        this.tell(slip.says ? "" : "Stopped.");
        this.editor.wrong(slip.says ? slip : null);
        if (!this.player.page) $("stage").textContent = "No machines run this code yet.";
      }
      document.body.classList.remove("working");
    });
    return this.turn;
  }

  /** The machines run this code, under the steps that are on stage. */
  async run() {
    const {steps} = this.player;
    if (steps || !this.told) return this.player.stage(this.cast, steps);
    const {slip, claims, says} = await this._look("/check", {checks: [this.told]});
    if (slip) return slip;
    if (says) return this.tell(`The same steps break it. ${says}.`, "broken");
    this.player.play();
    return claims.length ? this.tell("It survives the steps that broke it. Do others?", "well") : null;
  }

  /** Machines that nobody has asked yet. */
  clear() {
    this.told = "";
    return this.player.stage(this.cast);
  }

  async break() {
    const faults = $("by").selectedIndex ? [] : this.task.faults;
    const {slip, tried, claims, says} = await this._look("/break", {faults, seed: this.searches});
    if (slip) return slip;
    if (says) return this.tell(`Broken. ${says}. Mend the code, and press Run.`, "broken");
    this.searches += 1;
    const held = claims.join(", ") || "what any store should keep";
    return this.tell(`${many(tried, "schedule")} did not break it (${held}). That is no proof: press again for others.`, "well");
  }

  async check() {
    const {slip, tried, survived, says} = await this._look("/check", {checks: this.task.checks});
    if (slip) return slip;
    if (says) return this.tell(`It survives ${survived} of ${many(tried, "check")}. ${says}.`, "broken");
    return this.tell(`It survives all ${many(tried, "check")}. To hand it in, send the link.`, "well");
  }

  /** Look for a story that this code does not survive, and play it. */
  async _look(path, question) {
    const answer = await this.player.ask(path, this.cast, {...question, claims: this.task.claims});
    if (answer.status !== 200) return {slip: slipOf(answer)};
    const outcome = JSON.parse(answer.body);
    this.told = outcome.told || this.told;
    const slip = await this.player.stage(this.cast, outcome.told ? null : this.player.steps);
    if (!slip && outcome.told) {
      $("news").scrollIntoView({behavior: "smooth"}); // where the machines stand below the field
      this.player.play();
    }
    return {...outcome, slip};
  }

  _printed(lines) {
    if (!lines?.length) return;
    $("printed").hidden = false;
    $("printed").textContent = lines.join("\n");
    $("printed").scrollTop = $("printed").scrollHeight;
  }

  keep() {
    const {code, told, nodes} = this.cast, {name} = this.task;
    const words = {...(name && {do: name}), ...(nodes !== 3 && {nodes})};
    return keep(words, {code: code === this.task.code ? null : code, told: told || null, steps: this.player.steps?.join("\n") ?? null});
  }
}

globalThis.own = new Own();
await globalThis.own.open();
