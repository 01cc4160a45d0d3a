// The user's own changes: those under way, and those done, which can be undone one by one.

import { sameBytes } from "./client/wire.js";
import { comparison } from "./comparison.js";
import { element } from "./draw.js";
import { button, errorLine, sentence } from "./key-parts.js";
import { notify } from "./notice.js";
import { ask } from "./question.js";
import { keyName } from "./values.js";

/** @typedef {import("./key-store.js").Change & {verb: string}} Done */

/** The most changes that are kept. */
const KEPT = 50;
const STILL_EDITED = "You are editing this key, and your text is kept.";

export class Changes {
  /** @type {Done[]} */
  #done = [];
  /** The last change, until the user begins something else. @type {Done | undefined} */
  #newest;
  /** The bars of the work under way. @type {Set<HTMLElement>} */
  #pending = new Set();
  /** The reports of long work, newest first. @type {HTMLElement[]} */
  #reports = [];
  element = element("div", { class: "changes", role: "status", tabindex: -1 });

  /** @param {import("./keys.js").Keys} keys */
  constructor(keys) {
    this.keys = keys;
  }

  /** @param {string} verb @param {import("./key-store.js").Change} change */
  add(verb, change) {
    this.#newest = { ...change, verb };
    this.#done = [...this.#done, this.#newest].slice(-KEPT);
    this.#draw();
    this.keys.follow(change);
    this.keys.refresh();
    if (this.keys.isOpen(change.key)) this.element.scrollIntoView({ block: "nearest" });
  }

  /**
   * Shows work until it ends, instead of the last change, which could be taken for its result.
   * @template T
   * @param {(Node | string)[]} words
   * @param {Promise<T>} work
   * @param {...Node} controls
   */
  async during(words, work, ...controls) {
    const text = element("span", {}, ...words, "…");
    const bar = element("div", { class: "keybar pending" }, text, ...controls);
    this.#newest = undefined;
    this.#pending.add(bar);
    this.#draw();
    try {
      return await work;
    } finally {
      this.#pending.delete(bar);
      this.#draw();
    }
  }

  /** Reports long work, until the user dismisses that. @param {...(Node | string)} words */
  note(...words) {
    const remove = () => {
      this.#reports = this.#reports.filter((other) => other !== report);
      this.#draw();
    };
    const dismiss = button("Dismiss", remove, { class: "quiet" });
    const report = element("div", { class: "keybar" }, element("span", {}, ...words), dismiss);
    this.#reports.unshift(report);
    this.#draw();
    this.element.scrollIntoView({ block: "nearest" });
  }

  /** @param {unknown} error @param {Uint8Array} [key] the key that was to be changed */
  fail(error, key) {
    // Above another key, the error would seem to be about that one.
    if (key && !this.keys.isOpen(key)) {
      return notify(`${keyName(key).textContent}: ${sentence(error)}`, "bad");
    }
    const line = errorLine(error);
    if (key) line.prepend(keyName(key), ": ");
    this.#draw(line);
    this.element.scrollIntoView({ block: "nearest" });
  }

  /** @param {Done} done */
  async #undo(done) {
    const { key, before, after, revision } = done;
    const { store } = this.keys;
    const question = ["Undo the change of ", keyName(key), "?"];
    const isEdited = this.keys.isEdited(key);
    const result = before ? "Its earlier value returns." : "That deletes it.";
    const effect = isEdited ? `${result} ${STILL_EDITED}` : result;
    // An earlier change's Undo takes the place of the one that was just pressed.
    if ((isEdited || done !== this.#newest) && !(await ask(question, "Undo it", effect))) return;
    const revert = async () => {
      // An absent key has no revision to compare: it may have been created and deleted again.
      const wasRecreated = !after && (await store.deletions(key, revision + 1)).length > 0;
      if (wasRecreated) throw await store.conflict(key, await store.get(key));
      return store.change(key, after, before);
    };
    try {
      const undone = await this.during(["Undoing the change of ", keyName(key)], revert());
      this.#drop(done, element("p", { class: "soft" }, "Undid the change of ", keyName(key), "."));
      this.keys.follow(undone);
      await this.#continueFrom(done, undone);
    } catch (error) {
      this.fail(error, key);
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
    for (const note of this.element.querySelectorAll(":scope > p")) note.remove();
  }

  /** @param {...Node} notes */
  #draw(...notes) {
    if (this.element.contains(document.activeElement)) this.element.focus();
    const done = this.#done.at(-1);
    const bars = this.#pending.size === 0 && done ? this.#drawDone(done) : this.#pending;
    // Above the report, an earlier change's Undo would seem to belong to it.
    this.element.replaceChildren(...this.#reports, ...bars, ...notes);
  }

  /** @param {Done} done */
  #drawDone(done) {
    const { key, before, after, verb } = done;
    // A screen reader would otherwise read out the whole comparison when it opens.
    const shown = element("div", { "aria-live": "off" });
    const toggle = () => {
      const opens = !shown.firstChild;
      const { form } = this.keys.place;
      shown.replaceChildren(...(opens ? [comparison(key, before?.value, after?.value, form)] : []));
      show.ariaExpanded = String(opens);
    };
    const show = button("Show changes", toggle, { class: "quiet", "aria-expanded": "false" });
    const isNewest = done === this.#newest;
    const bar = element(
      "div",
      { class: isNewest ? "keybar" : "keybar earlier" },
      element(
        "span",
        {},
        isNewest ? verb : `Earlier: ${verb.toLowerCase()}`,
        " ",
        keyName(key),
        ".",
      ),
      show,
      button("Undo", () => this.#undo(done)),
      button("Dismiss", () => this.#drop(done), { class: "quiet" }),
    );
    return [bar, shown];
  }
}
