// A value as the editor shows it, and the way back to its bytes. A text area knows only one line
// ending, and JSON is shown indented. Lines that the user has not changed keep their bytes.

import { BOM, compacted, indentedLines, isJson, separatorsOf } from "./json.js";
import { matchLines, partnersOf } from "./line-matches.js";
import { isIndented } from "./values.js";

export class EditableText {
  /** @type {string[]} */
  #lines;
  /** How each line is stored. @type {string[]} */
  #sources;
  /** What is stored after each line, except the last. @type {string[]} */
  #gaps;
  #head;
  #tail = "";

  /** @param {string} stored @param {string} form */
  constructor(stored, form) {
    this.stored = stored;
    this.isIndented = isIndented(stored, form);
    if (this.isIndented) {
      const lines = indentedLines(stored);
      this.#lines = lines.map(({ text }) => text);
      this.#sources = lines.map(({ start, end }) => stored.slice(start, end));
      this.#gaps = lines.slice(1).map(({ start }, at) => stored.slice(lines[at].end, start));
      this.#head = stored.slice(0, lines[0].start);
      this.#tail = stored.slice(lines[lines.length - 1].end);
    } else {
      this.#head = stored.startsWith(BOM) ? BOM : "";
      this.#lines = this.#sources = stored.slice(this.#head.length).split(/\r\n?|\n/);
      this.#gaps = stored.match(/\r\n?|\n/g) ?? [];
    }
    this.shown = this.#lines.join("\n");
  }

  /** What to store for the text in the editor. @param {string} typed */
  toStore(typed) {
    if (typed === this.shown) return this.stored;
    // Without its lines, broken JSON would be hard to mend.
    if (this.isIndented && !isJson(typed)) return this.#head + typed + this.#tail;
    const lines = typed.split("\n");
    const matches = matchLines(this.#lines, lines);
    const partners = partnersOf(matches, this.#lines.length);
    const stored = this.isIndented
      ? this.#asJson(lines, matches, partners)
      : this.#asLines(lines, partners);
    return this.#head + stored + this.#tail;
  }

  /**
   * A new line ends like the one before it.
   * @param {string[]} lines
   * @param {Int32Array} partners
   */
  #asLines(lines, partners) {
    let gap = this.#gaps[0] ?? "\n";
    const ended = lines.map((line, at) => {
      const isAfterCr = gap === "\r";
      gap = this.#gaps[partners[at]] ?? gap;
      // CR and LF must not meet, or they would count as one ending.
      if (isAfterCr && line === "" && gap === "\n" && at > 0) gap = "\r";
      return at === lines.length - 1 ? line : line + gap;
    });
    return ended.join("");
  }

  /** @param {string[]} lines @param {Int32Array} matches @param {Int32Array} partners */
  #asJson(lines, matches, partners) {
    const separators = separatorsOf(this.stored);
    const spaced = lines.map((line, at) => {
      const source = this.#sources[matches[at]] ?? compacted(line, separators).trimEnd();
      const hasComma = source.endsWith(",");
      const isAlike = source && this.#sources[partners[at]]?.endsWith(",") === hasComma;
      const usual = hasComma ? separators[","].slice(1) : "";
      return source + (isAlike ? (this.#gaps[partners[at]] ?? "") : usual);
    });
    return spaced.join("").trimEnd();
  }
}
