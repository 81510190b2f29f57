// A text field for Python code, with line numbers, automatic indentation and error markers.

import {$} from "./player.js";

const INDENT = "    ";

export class Editor {
  /** `run` is called for Ctrl+Enter, `changed` after each change. */
  constructor(run, changed) {
    this.text = $("text");
    this.line = 0; // The line that is marked as an error, or 0.
    this.text.addEventListener("input", () => { this.wrong(null); this._numbers(); changed(); });
    this.text.addEventListener("scroll", () => this._follow());
    this.text.addEventListener("keydown", (event) => this._key(event, run));
  }

  get code() {
    return this.text.value;
  }

  /** Show `code`, scrolled to the line with the index `line`. */
  load(code, line) {
    this.text.value = code;
    this._numbers();
    this.wrong(null);
    this.text.scrollTop = Math.max(0, line - 5) * this._height();
  }

  /** Show an error below its line, or clear the error if `slip` is null. */
  wrong(slip) {
    this.line = slip?.line ?? 0;
    $("slip").hidden = !slip;
    $("slip").classList.toggle("nowhere", !this.line);
    $("slip").lastElementChild.textContent = slip?.says ?? "";
    const top = (this.line - 1) * this._height(), {scrollTop, clientHeight} = this.text;
    if (this.line && (top < scrollTop || top > scrollTop + clientHeight / 2)) this.text.scrollTop = top - clientHeight / 3;
    if (slip) $("code").scrollIntoView({block: "nearest"});
    this._follow();
  }

  _height() {
    return parseFloat(getComputedStyle(this.text).lineHeight);
  }

  _numbers() {
    $("numbers").replaceChildren(...this.code.split("\n").map((line, at) =>
      Object.assign(document.createElement("div"), {textContent: at + 1, className: line.includes("# your turn") ? "hole" : ""})));
    this._follow();
  }

  _follow() {
    const {scrollTop} = this.text;
    $("numbers").style.translate = `0 ${-scrollTop}px`;
    $("slip").style.translate = `0 ${this.line ? (this.line - 1) * this._height() - scrollTop : 0}px`;
  }

  _key(event, run) {
    // Unlike an assignment, this can be undone.
    const insert = (text) => document.execCommand("insertText", false, text);
    const {selectionStart, selectionEnd} = this.text;
    if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) run();
    else if (event.key === "Tab" && !event.shiftKey && selectionStart === selectionEnd) insert(INDENT);
    else if (event.key === "Enter" && !event.isComposing) {
      const before = this.code.slice(0, selectionStart).split("\n").at(-1);
      insert(`\n${before.match(/^ */)[0]}${/:\s*(#.*)?$/.test(before) ? INDENT : ""}`);
    // Escape lets keyboard users leave the field.
    } else if (event.key === "Escape") $("run").focus();
    else return;
    event.preventDefault();
  }
}
