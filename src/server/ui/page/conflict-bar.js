// The editor's warning that the key is not as the user saw it, with the ways to settle that.

import { element } from "./draw.js";
import { button } from "./key-parts.js";
import { ask } from "./question.js";
import { keyName } from "./values.js";

/**
 * @typedef {object} Standing A conflict, beside the value that the editor would write now.
 * @property {Uint8Array} key
 * @property {import("./key-store.js").Seen | null} current
 * @property {string} cause
 * @property {boolean} isSame whether the key has that value already
 * @property {{text?: string, obstacle?: string}} merge
 */

const LOST = "Your value replaces theirs.";
const NO_LEASE = "The new key has no lease, so it does not expire.";

export class ConflictBar {
  #words = element("span", { role: "alert" });
  #merge;
  #overwrite;

  /** @param {() => unknown} merge @param {() => unknown} overwrite */
  constructor(merge, overwrite) {
    this.#merge = button("Keep their changes too", merge);
    this.#overwrite = button("", overwrite, { "data-id": "overwrite" });
    const attributes = { class: "keybar clash", hidden: true };
    this.element = element("div", attributes, this.#words, this.#merge, this.#overwrite);
  }

  /** @param {Standing | undefined} conflict */
  show(conflict) {
    this.element.hidden = !conflict;
    if (!conflict) return;
    const { key, current, cause, isSame, merge } = conflict;
    const obstacle = merge.obstacle ? ` The changes cannot be combined: ${merge.obstacle}.` : "";
    const news = isSame ? "It has this value already." : cause;
    const words = `${news} Nothing was written.${isSame ? "" : obstacle}`;
    const name = keyName(key);
    // A screen reader repeats an alert that is replaced, even by the same words.
    if (this.#words.textContent !== `${name.textContent}: ${words}`) {
      this.#words.replaceChildren(name, `: ${words}`);
    }
    this.#merge.hidden = isSame || merge.text === undefined;
    this.#overwrite.hidden = isSame;
    this.#overwrite.textContent = current ? "Overwrite their value" : "Create it again";
  }
}

/** @param {Pick<Standing, "key" | "current" | "cause">} conflict */
export function askToOverwrite({ key, current, cause }) {
  if (current) return ask(["Overwrite ", keyName(key), "?"], "Overwrite it", `${cause} ${LOST}`);
  return ask(["Create ", keyName(key), " again?"], "Create it", `${cause} ${NO_LEASE}`);
}
