// A text area with line numbers and colours. Its own text is transparent, and the visible lines are
// painted behind it. So typing, undo, the browser's search and screen readers work as in any form,
// and painting costs the same for any length.

import { CodeParts } from "./code-parts.js";
import { element } from "./draw.js";
import { coloured } from "./json.js";

/** A text with a longer line begins wrapped. JSON has more to lose by that: its colours. */
const LONG_LINE = { text: 500, json: 5000 };

/** @param {string} text @param {number} at */
const lineAt = (text, at) => text.slice(0, at).split("\n").length - 1;

export class CodeBox {
  /** The lines in the text area. @type {string[]} */
  #lines = [];
  #isJson = false;
  /** The index of the line with a mistake. @type {number | undefined} */
  #wrongLine;
  /** The index of the line that was last revealed. @type {number | undefined} */
  #foundLine;
  parts = new CodeParts(this);
  #numbers = element("div");
  #painted = element("div");
  area = /** @type {HTMLTextAreaElement} */ (
    element("textarea", {
      "aria-label": "Value",
      autocapitalize: "off",
      autocomplete: "off",
      autocorrect: "off",
      spellcheck: "false",
      input: () => this.#read(),
      scroll: () => this.#paint(),
      keydown: (event) => this.#keepIndent(event),
    })
  );
  element = element(
    "div",
    { class: "codebox" },
    // The browser's search skips inert text, so it finds each word once.
    element("div", { class: "numbers", inert: true }, this.#numbers),
    element("div", { class: "sheet" }, element("div", { inert: true }, this.#painted), this.area),
  );
  wrapButton = element(
    "button",
    { class: "quiet", click: () => this.#wrap(this.area.wrap === "off") },
    "Wrap lines",
  );

  /** @param {string} text @param {boolean} isJson */
  constructor(text, isJson) {
    this.#isJson = isJson;
    this.parts.show(0, text);
    this.#wrap(this.#lines.some((line) => line.length > LONG_LINE[isJson ? "json" : "text"]));
    new ResizeObserver(() => this.#onResize()).observe(this.area);
  }

  get text() {
    return this.parts.before + this.area.value + this.parts.after;
  }

  /** Replaces the text area's part of the text. @param {string} part */
  load(part) {
    this.area.value = part;
    this.area.setSelectionRange(0, 0);
    this.area.scrollTop = 0;
    this.#read();
  }

  /** @param {boolean} isJson @param {number} [mistakeAt] */
  decorate(isJson, mistakeAt) {
    this.#isJson = isJson;
    this.#wrongLine = mistakeAt === undefined ? undefined : lineAt(this.text, mistakeAt);
    this.area.ariaInvalid = String(mistakeAt !== undefined);
    this.#paint();
  }

  /** Puts the cursor at a place, and scrolls there. @param {number} at */
  goTo(at) {
    this.area.blur();
    this.reveal(at, 0);
    // Browsers scroll sideways to the cursor when the focus arrives.
    this.area.focus();
  }

  /**
   * Selects text and scrolls to its line, which it returns.
   * @param {number} at
   * @param {number} length
   */
  reveal(at, length) {
    const { area, parts } = this;
    const line = lineAt(this.text, at);
    if (this.#lines[line - parts.firstLine] === undefined) parts.show(line);
    area.setSelectionRange(at - parts.before.length, at - parts.before.length + length);
    this.#foundLine = length > 0 ? line : undefined;
    area.scrollTop = (line - parts.firstLine) * this.#lineHeight() - area.clientHeight / 2;
    this.#paint();
    return line;
  }

  /** Only the browser knows where it wraps, so wrapped text is plain. @param {boolean} isWrapped */
  #wrap(isWrapped) {
    this.area.wrap = isWrapped ? "soft" : "off";
    this.wrapButton.ariaPressed = String(isWrapped);
    this.element.classList.toggle("wrapped", isWrapped);
    this.#paint();
  }

  #read() {
    this.#lines = this.area.value.split("\n");
    this.#foundLine = undefined;
    this.#paint();
  }

  /** Measured, because zooming rounds it, and the error would add up over the lines. */
  #lineHeight() {
    const { lineHeight, paddingTop } = getComputedStyle(this.area);
    const { scrollHeight, clientHeight } = this.area;
    if (scrollHeight <= clientHeight) return parseFloat(lineHeight);
    return (scrollHeight - 2 * parseFloat(paddingTop)) / this.#lines.length;
  }

  #paint() {
    const { scrollTop, scrollLeft, clientHeight, wrap } = this.area;
    if (!clientHeight || wrap !== "off") return;
    const height = this.#lineHeight();
    const first = Math.max(0, Math.floor(scrollTop / height) - 1);
    const lines = this.#lines.slice(first, first + Math.ceil(clientHeight / height) + 2);
    const top = this.parts.firstLine + first;
    const styles = { [this.#foundLine ?? -1]: "found", [this.#wrongLine ?? -1]: "wrong" };
    const row = (/** @type {number} */ at, /** @type {(Node | string)[]} */ parts) =>
      element("div", { class: styles[top + at] }, ...parts);
    const draw = (/** @type {string} */ line) =>
      this.#isJson ? coloured(line, (part) => [part]) : [line];
    this.#numbers.replaceChildren(...lines.map((_, at) => row(at, [String(top + at + 1)])));
    this.#painted.replaceChildren(...lines.map((line, at) => row(at, draw(line))));
    const digits = String(this.parts.firstLine + this.#lines.length).length;
    this.#numbers.style.minWidth = `${Math.max(2, digits) + 2}ch`;
    this.#numbers.style.translate = `0 ${first * height - scrollTop}px`;
    this.#painted.style.translate = `${-scrollLeft}px ${first * height - scrollTop}px`;
  }

  /** The comparison below takes room as the user types, and must not cover the cursor. */
  #onResize() {
    const { area } = this;
    if (document.activeElement === area && area.wrap === "off") {
      const bottom = (lineAt(area.value, area.selectionEnd) + 2) * this.#lineHeight();
      const hidden = bottom - area.scrollTop - area.clientHeight;
      if (hidden > 0 && hidden < area.clientHeight) area.scrollTop += hidden;
    }
    this.#paint();
  }

  /** Tab is left to the browser, so that the keyboard can leave. @param {KeyboardEvent} event */
  #keepIndent(event) {
    if (event.key !== "Enter" || event.ctrlKey || event.metaKey || event.isComposing) return;
    const before = this.area.value.slice(0, this.area.selectionStart);
    const indent = before.slice(before.lastIndexOf("\n") + 1).match(/^[ \t]+/)?.[0];
    // Unlike a change of `value`, this command can be undone.
    if (indent && document.execCommand("insertText", false, `\n${indent}`)) event.preventDefault();
  }
}
