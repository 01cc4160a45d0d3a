import { element, morph } from "./draw.js";

/** Rows to choose from, which may change while somebody does. */
export class Rows {
  constructor() {
    /** What a click on each does. @type {(() => void)[]} */
    this.acts = [];
    this.list = element("div", { class: "keylist", click: (event) => {
      const row = /** @type {Element} */ (event.target).closest("button");
      this.acts[[...this.list.children].indexOf(/** @type {Element} */ (row))]?.();
    } });
  }

  /** @param {[string, () => void][]} rows @param {string | null} chosen @param {string} none said where there is nothing @param {boolean} isNone */
  show(rows, chosen, none, isNone) {
    this.acts = rows.map(([, act]) => act);
    const drawn = rows.map(([name]) => element("button", { "aria-current": name === chosen }, name));
    if (isNone) drawn.push(element("p", { class: "soft" }, none));
    const there = [...this.list.children];
    if (there.length === drawn.length && there.every((row, place) => row.textContent === drawn[place].textContent)) {
      // A click takes a moment, and is none if its row is another one by then.
      drawn.forEach((row, place) => morph(there[place], row));
      return;
    }
    const focused = there.indexOf(/** @type {Element} */ (document.activeElement));
    this.list.replaceChildren(...drawn);
    if (focused >= 0) drawn[Math.min(focused, drawn.length - 1)].focus();
  }
}
