// The user's own changes, which can be undone one by one, newest first.

import { sameBytes } from "./client/wire.js";
import { element } from "./draw.js";
import { button, errorLine } from "./key-parts.js";
import { Conflict } from "./key-store.js";
import { keyName } from "./values.js";

/** @typedef {import("./key-store.js").Change & {verb: string}} Done */

/** The most changes that are kept. */
const KEPT = 50;

export class Changes {
  /** @type {Done[]} */
  #done = [];
  element = element("div", { class: "changes", role: "status", tabindex: -1 });

  /** @param {import("./keys.js").Keys} keys */
  constructor(keys) {
    this.keys = keys;
  }

  /** @param {string} verb @param {import("./key-store.js").Change} change */
  add(verb, change) {
    this.#done = [...this.#done, { ...change, verb }].slice(-KEPT);
    this.#draw();
    this.keys.refresh();
  }

  /** @param {unknown} error */
  fail(error) {
    this.#draw(errorLine(error));
    this.element.scrollIntoView({ block: "nearest" });
  }

  /** @param {Done} done */
  async #undo(done) {
    const { key, before, after, revision } = done;
    const { store } = this.keys;
    try {
      // An absent key has no revision to compare: it may have been created and deleted again.
      if (!after && (await store.deletions(key, revision + 1)).length > 0) throw new Conflict(null);
      const undone = await store.change(key, after, before);
      this.#drop(done, element("p", { class: "soft" }, "Undid the change of ", keyName(key), "."));
      await this.#continueFrom(done, undone);
    } catch (error) {
      this.fail(error);
    }
    this.keys.refresh();
  }

  /**
   * Keeps the key's previous change undoable, unless somebody wrote between the two.
   * @param {Done} done
   * @param {import("./key-store.js").Change} undone
   */
  async #continueFrom({ key, before }, { after, revision }) {
    const previous = this.#done.findLast((other) => sameBytes(other.key, key));
    if (!previous || previous.after?.modRevision !== before?.modRevision) return;
    const deletions = before ? [] : await this.keys.store.deletions(key, previous.revision + 1);
    if (deletions.every((at) => at === revision)) Object.assign(previous, { after, revision });
  }

  /** @param {Done} done @param {...Node} notes */
  #drop(done, ...notes) {
    this.#done = this.#done.filter((other) => other !== done);
    this.#draw(...notes);
  }

  /** Removes the notes about what the user did at another place. */
  clearNotes() {
    for (const note of this.element.querySelectorAll("p")) note.remove();
  }

  /** @param {...Node} notes */
  #draw(...notes) {
    if (this.element.contains(document.activeElement)) this.element.focus();
    this.element.replaceChildren(...notes);
    const done = this.#done.at(-1);
    if (!done) return;
    this.element.prepend(
      element(
        "div",
        { class: "keybar" },
        element("span", {}, `${done.verb} `, keyName(done.key), "."),
        button("Undo", () => this.#undo(done)),
        button("Dismiss", () => this.#drop(done), { class: "quiet" }),
      ),
    );
  }
}
