// A scrolling list of buttons that keeps its position and focus while rows come and go.

import { element } from "./draw.js";

/** @typedef {{id: string, label: () => (Node | string)[], click: () => void}} Item */

export class Rows {
  /** @type {Map<string, HTMLElement>} */
  #buttons = new Map();
  /** The only row that Tab stops at; the arrow keys reach the others. @type {HTMLElement | null} */
  #stop = null;
  list = element("div", {
    class: "keylist",
    role: "toolbar",
    "aria-orientation": "vertical",
    "aria-label": "Keys",
    keydown: (event) => this.#move(event),
    focusin: ({ target }) => this.#setStop(target),
  });

  /** Rows with a known id keep their element, so no click is lost. @param {Item[]} items */
  show(items) {
    const { list } = this;
    const old = [...list.children];
    const focused = old.indexOf(/** @type {Element} */ (document.activeElement));
    this.#buttons = new Map(items.map((item) => [item.id, this.#button(item)]));
    const buttons = [...this.#buttons.values()];
    /** @type {Set<Element>} */
    const kept = new Set(buttons);
    const anchor = list.scrollTop > 0 && old.slice(this.inView()[0]).find((row) => kept.has(row));
    const position = () => (anchor ? anchor.getBoundingClientRect().top : 0);
    const before = position();
    for (const row of old) if (!kept.has(row)) row.remove();
    let next = list.firstElementChild;
    for (const button of buttons) {
      if (button === next) next = button.nextElementSibling;
      else list.insertBefore(button, next);
    }
    const moved = position() - before;
    if (moved) list.scrollTop += moved;
    if (!list.contains(this.#stop)) this.#setStop(buttons[0] ?? null);
    if (focused < 0 || kept.has(old[focused])) return;
    buttons[Math.min(focused, buttons.length - 1)]?.focus({ preventScroll: true });
  }

  /** Makes the next `show` draw every row again. */
  forgetLabels() {
    this.#buttons.clear();
  }

  /** Marks one row as the open one, and returns it. @param {string} id */
  mark(id) {
    const row = this.#buttons.get(id);
    const marked = this.list.querySelector("[aria-current]");
    if (row === marked) return row;
    marked?.removeAttribute("aria-current");
    row?.setAttribute("aria-current", "true");
    return row;
  }

  /** Puts notes beside the rows. @param {(id: string) => string | undefined} noteOf */
  annotate(noteOf) {
    const anchor = this.list.scrollTop > 0 ? this.list.children[this.inView()[0]] : undefined;
    const position = () => anchor?.getBoundingClientRect().top ?? 0;
    const before = position();
    for (const [id, row] of this.#buttons) {
      const note = noteOf(id);
      if (!note) delete row.dataset.note;
      else if (note !== row.dataset.note) row.dataset.note = note;
    }
    // A note can take a line of its own.
    const moved = position() - before;
    if (moved) this.list.scrollTop += moved;
  }

  /** The positions of the first and the last visible row. */
  inView() {
    const { top, bottom } = this.list.getBoundingClientRect();
    return [top, bottom].map((edge) => {
      let low = 0;
      let high = this.list.children.length - 1;
      while (low < high) {
        const middle = (low + high) >> 1;
        if (this.list.children[middle].getBoundingClientRect().bottom > edge) high = middle;
        else low = middle + 1;
      }
      return low;
    });
  }

  /** @param {Item} item */
  #button({ id, label, click }) {
    return this.#buttons.get(id) ?? element("button", { tabindex: -1, click }, ...label());
  }

  /** @param {HTMLElement | null} row */
  #setStop(row) {
    this.#stop?.setAttribute("tabindex", "-1");
    row?.setAttribute("tabindex", "0");
    this.#stop = row;
  }

  /** @param {KeyboardEvent} event */
  #move(event) {
    const row = {
      ArrowDown: this.#stop?.nextElementSibling,
      ArrowUp: this.#stop?.previousElementSibling,
      Home: this.list.firstElementChild,
      End: this.list.lastElementChild,
    }[event.key];
    if (!(row instanceof HTMLElement)) return;
    event.preventDefault();
    row.focus();
  }
}
