// A value as the editor shows it, and the way back to its bytes. A text area knows only one line
// ending, and JSON is shown indented. Lines that the user has not changed keep their bytes.

import { JsonLayout } from "./json-layout.js";
import { BOM, indented, isJson } from "./json.js";
import { matchLines, partnersOf } from "./line-matches.js";
import { isIndented } from "./values.js";

const ENDINGS = /\r\n?|\n/g;

export class EditableText {
  /** What is stored before and after the text that the editor shows. */
  #head;
  #tail = "";

  /** @param {string} stored @param {string} form */
  constructor(stored, form) {
    this.stored = stored;
    this.isIndented = isIndented(stored, form);
    if (this.isIndented) {
      this.#head = stored.slice(0, stored.length - stored.trimStart().length);
      this.#tail = stored.slice(stored.trimEnd().length);
      this.shown = indented(stored);
    } else {
      this.#head = stored.startsWith(BOM) ? BOM : "";
      this.shown = stored.slice(this.#head.length).replace(ENDINGS, "\n");
    }
  }

  /** What to store for the text in the editor. @param {string} typed */
  toStore(typed) {
    if (typed === this.shown) return this.stored;
    return this.#head + (this.isIndented ? this.#asJson(typed) : this.#asLines(typed)) + this.#tail;
  }

  /** A new line ends like the one before it. @param {string} typed */
  #asLines(typed) {
    const [old, lines] = [this.shown.split("\n"), typed.split("\n")];
    const partners = partnersOf(matchLines(old, lines), old.length);
    const endings = this.stored.match(ENDINGS) ?? [];
    let ending = endings[0] ?? "\n";
    const ended = lines.map((line, at) => {
      const isAfterCr = ending === "\r";
      ending = endings[partners[at]] ?? ending;
      // CR and LF must not meet, or they would count as one ending.
      if (isAfterCr && line === "" && ending === "\n" && at > 0) ending = "\r";
      return at === lines.length - 1 ? line : line + ending;
    });
    return ended.join("");
  }

  /** @param {string} typed */
  #asJson(typed) {
    // Without its lines, broken JSON would be hard to fix.
    return isJson(typed) ? new JsonLayout(this.stored.trim()).apply(typed.trim()) : typed;
  }
}
