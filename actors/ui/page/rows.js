import { element, morph } from "./draw.js";

/** A list of clickable rows that can be updated while the user is choosing. */
export class Rows {
  constructor() {
    /** The click handler of each row. @type {(() => void)[]} */
    this.acts = [];
    this.list = element("div", {
      class: "keylist",
      click: (event) => {
        const row = /** @type {Element} */ (event.target).closest("button");
        this.acts[[...this.list.children].indexOf(/** @type {Element} */ (row))]?.();
      },
    });
  }

  /**
   * @param {[string, () => void][]} rows
   * @param {string | null} chosen
   * @param {string} none the text for an empty list
   * @param {boolean} isNone
   */
  show(rows, chosen, none, isNone) {
    this.acts = rows.map(([, act]) => act);
    const drawn = rows.map(([name]) =>
      element("button", { "aria-current": name === chosen }, name),
    );
    if (isNone) drawn.push(element("p", { class: "soft" }, none));
    const there = [...this.list.children];
    if (
      there.length === drawn.length &&
      there.every((row, place) => row.textContent === drawn[place].textContent)
    ) {
      // Keep the elements: a click is lost if its row is replaced between press and release.
      drawn.forEach((row, place) => morph(there[place], row));
      return;
    }
    const focused = there.indexOf(/** @type {Element} */ (document.activeElement));
    this.list.replaceChildren(...drawn);
    if (focused >= 0) drawn[Math.min(focused, drawn.length - 1)].focus();
  }
}
