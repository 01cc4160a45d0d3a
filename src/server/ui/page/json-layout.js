// Gives edited JSON the layout of the stored one. Both are walked as trees: a member that means the
// same keeps its bytes, and a new one is laid out like its neighbours.

import { compacted, containerOf, DEEPEST, separatorsOf } from "./json.js";
import { matchLines, partnersOf } from "./line-matches.js";

/** @typedef {import("./json.js").Container} Container */

const LINE_BREAK = /\r\n?|\n/;
const NAME = /^"[^"\\]*(?:\\.[^"\\]*)*"/;

/** The last line break of a gap with the indentation after it, or "". @param {string} gap */
const lineStartOf = (gap) => /(\r\n?|\n)[ \t]*$/.exec(gap)?.[0] ?? "";

/**
 * What identifies each member across an edit: its name, or in an array its content.
 * @param {Container} container
 */
const identitiesOf = ({ head, members }) =>
  members.map((member) => (head.endsWith("{") && NAME.exec(member)?.[0]) || compacted(member));

export class JsonLayout {
  #stored;
  #separators;
  /** One level of indentation. */
  #step;

  /** @param {string} stored valid JSON without spaces around it */
  constructor(stored) {
    this.#stored = stored;
    this.#separators = separatorsOf(stored);
    this.#step = /[\r\n]([ \t]*)\S/.exec(stored)?.[1] ?? "";
  }

  /** @param {string} typed valid JSON without spaces around it */
  apply(typed) {
    return this.#member(this.#stored, typed, LINE_BREAK.exec(this.#stored)?.[0] ?? "", 0);
  }

  /**
   * @param {string} stored the member that `typed` replaces, or ""
   * @param {string} typed
   * @param {string} lineStart what begins the member's line, if it has one of its own
   * @param {number} depth
   * @returns {string}
   */
  #member(stored, typed, lineStart, depth) {
    if (compacted(stored) === compacted(typed)) return stored;
    const wanted = depth < DEEPEST ? containerOf(typed) : undefined;
    if (!wanted) return compacted(typed, this.#separators);
    const found = containerOf(stored);
    const old = found?.tail.at(-1) === wanted.tail.at(-1) ? found : undefined;
    const { head, gaps, members, tail } = old ?? this.#newContainer(wanted, lineStart);
    const inner = lineStartOf(gaps[0]);
    const usualGap = inner ? `,${inner}` : (gaps[1] ?? this.#separators[","]);
    const matches = matchLines(old ? identitiesOf(old) : [], identitiesOf(wanted));
    const partners = partnersOf(matches, members.length);
    const laidOut = wanted.members.map((member, at) => {
      const partner = partners[at];
      const gap = at === 0 ? gaps[0] : partner > 0 ? gaps[partner] : usualGap;
      return gap + this.#member(members[partner] ?? "", member, lineStartOf(gap), depth + 1);
    });
    const isRenamed = compacted(head) !== compacted(wanted.head);
    return (isRenamed ? compacted(wanted.head, this.#separators) : head) + laidOut.join("") + tail;
  }

  /**
   * A new object or array gets lines if it was typed with some, and has a line of its own.
   * @param {Container} typed
   * @param {string} lineStart
   * @returns {Container}
   */
  #newContainer({ head, gaps, tail }, lineStart) {
    const outer = LINE_BREAK.test(gaps[0]) ? lineStart : "";
    return {
      head: compacted(head, this.#separators),
      gaps: [outer && outer + this.#step],
      members: [],
      tail: outer + tail.trim(),
    };
  }
}
