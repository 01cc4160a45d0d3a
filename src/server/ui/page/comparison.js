// Draws the difference between two values by lines, in the form in which they are shown.

import { counted, countOf, element } from "./draw.js";
import { button, heading } from "./key-parts.js";
import { isSecret } from "./kubernetes.js";
import { matchLines, partnersOf } from "./line-matches.js";
import { folded } from "./value-box.js";
import { comparedTexts, isHex, valueText } from "./values.js";

/**
 * @typedef {object} Row
 * @property {"same" | "removed" | "added"} kind
 * @property {string} text
 * @property {number} [before] its number in the earlier value
 * @property {number} [after] its number in the later value
 * @property {string} [partner] the line that it replaces, or that replaces it
 * @property {boolean} [isWanted] whether it is drawn before the user asks for more
 */

/** The unchanged lines around a change. */
const CONTEXT = 2;
/** A comparison of so few rows is not folded. */
const SHORT = 6;
/** The most lines of one removal or addition, and the most rows, that are drawn at a time. */
const RUN = 60;
const ROWS = 400;
/** The most characters that are drawn of each part of a line, until the user asks for all. */
const CHARACTERS = 240;
/** A mark grows by up to this many characters, to cover whole words. */
const WORD = 24;
/** A larger value would stop the page for many seconds. Most likely it is the wrong file. */
const LARGEST_BYTES = 8 << 20;

/**
 * @param {Uint8Array} key
 * @param {Uint8Array | undefined} before undefined if the key does not exist
 * @param {Uint8Array | undefined} after
 * @param {string} form
 * @param {string} [title]
 */
export function comparison(key, before, after, form, title) {
  const values = [before, after].filter((value) => value !== undefined);
  if (values.some((value) => value.length > LARGEST_BYTES)) {
    return element("p", { class: "soft" }, "This value is too large to compare.");
  }
  const asHex = values.some((value) => isHex(value, form));
  const { texts, note } = comparedTexts(before, after, asHex ? "hex" : form);
  const rows = rowsOf(texts);
  const words = note ? `${summary(rows)}; ${note}` : summary(rows);
  const drawn = element(
    "div",
    { class: asHex ? "comparison hex" : "comparison" },
    title ? heading(title, words) : element("p", { class: "soft" }, words),
    element("div", { class: "lines" }, ...drawRows(rows, (row) => row.isWanted)),
  );
  drawn.style.setProperty("--digits", String(String(rows.length).length));
  return values.some((value) => isSecret(key, value)) ? folded(drawn) : drawn;
}

/** @param {Row[]} rows */
function summary(rows) {
  const counts = ["removed", "added"].flatMap((kind) => {
    const count = rows.filter((row) => row.kind === kind).length;
    return count > 0 ? `${countOf(count, "line")} ${kind}` : [];
  });
  return counts.join(", ") || "The value is the same.";
}

/** @param {(string | undefined)[]} texts */
function rowsOf(texts) {
  // A final line ending begins a line worth showing only if the other text lacks it.
  const end = texts.every((text) => text?.endsWith("\n") ?? true) ? -1 : undefined;
  const [before, after] = texts.map((text) => text?.split("\n").slice(0, end) ?? []);
  const matches = matchLines(before, after);
  const partners = partnersOf(matches, before.length);
  /** @type {Row[]} */
  const rows = [];
  let [x, y] = [0, 0];
  while (x < before.length || y < after.length) {
    let yEnd = y;
    while (matches[yEnd] < 0) yEnd += 1;
    for (let at = 0; x < (matches[yEnd] ?? before.length); at += 1) {
      const partner = y + at < yEnd ? after[y + at] : undefined;
      rows.push({ kind: "removed", text: before[x++], before: x, partner, isWanted: at < RUN });
    }
    for (let at = 0; y < yEnd; at += 1) {
      const partner = before[partners[y]];
      rows.push({ kind: "added", text: after[y++], after: y, partner, isWanted: at < RUN });
    }
    if (y < after.length) rows.push({ kind: "same", text: after[y++], before: ++x, after: y });
  }
  rows.forEach((row, at) => {
    if (row.kind !== "same") return;
    const near = rows.slice(Math.max(0, at - CONTEXT), at + CONTEXT + 1);
    row.isWanted = rows.length <= SHORT || near.some(({ kind }) => kind !== "same");
  });
  return rows;
}

/**
 * Draws the wanted rows, and folds the others.
 * @param {Row[]} rows
 * @param {(row: Row) => unknown} isWanted
 */
function drawRows(rows, isWanted) {
  /** @type {HTMLElement[]} */
  const drawn = [];
  for (let at = 0; at < rows.length;) {
    let end = drawn.length < ROWS ? at : rows.length;
    while (end < rows.length && !isWanted(rows[end])) end += 1;
    // A fold takes as much room as one row.
    drawn.push(end > at + 1 ? fold(rows.slice(at, end)) : drawRow(rows[at]));
    at = Math.max(end, at + 1);
  }
  return drawn;
}

/** @param {Row[]} rows @returns {HTMLElement} */
function fold(rows) {
  const changed = rows.filter(({ kind }) => kind !== "same").length;
  const label = changed
    ? `Show more: ${counted(changed)} further changed lines`
    : `Show ${counted(rows.length)} unchanged lines`;
  const hasWanted = rows.some((row) => row.isWanted);
  const unfold = () =>
    replace(
      made,
      drawRows(rows, (row) => row.isWanted || !hasWanted),
    );
  const made = button(label, unfold, { class: "fold" });
  return made;
}

/**
 * Replaces a button, and keeps the keyboard's place.
 * @param {Element} pressed
 * @param {HTMLElement[]} drawn
 */
function replace(pressed, drawn) {
  pressed.replaceWith(...drawn);
  if (drawn[0].tabIndex < 0) drawn[0].tabIndex = -1;
  drawn[0].focus({ preventScroll: true });
}

/** @param {Row} row */
function drawRow({ kind, text, before, after, partner }) {
  const [head, middle, tail] = split(text, partner);
  const marked = middle ? [element("mark", {}, ...clipped(middle))] : [];
  const tag = { same: "span", removed: "del", added: "ins" }[kind];
  return element(
    "div",
    { class: `row ${kind}` },
    element("span", { "aria-hidden": "true", "data-before": before, "data-after": after }),
    kind === "same"
      ? ""
      : element("span", { class: "unseen" }, `Line ${before ?? after} ${kind}: `),
    element(tag, {}, ...clipped(head), ...marked, ...clipped(tail)),
  );
}

/**
 * A line's start, the part that differs from its partner, and its end. The CR of a CRLF is left
 * out, unless the partner has none.
 * @param {string} line
 * @param {string | undefined} partner
 */
function split(line, partner) {
  const keepsCr = partner !== undefined && !partner.endsWith("\r");
  const text = keepsCr ? line : line.replace(/\r$/, "");
  const other = partner?.replace(/\r$/, "") ?? text;
  const shorter = Math.min(text.length, other.length);
  let head = 0;
  let tail = 0;
  while (head < shorter && text[head] === other[head]) head += 1;
  while (tail < shorter - head && text.at(-1 - tail) === other.at(-1 - tail)) tail += 1;
  const start = wordEdge(text, head, -1);
  const end = wordEdge(text, text.length - tail, 1);
  if (head + tail === text.length || end - start === text.length) return [text, "", ""];
  return [text.slice(0, start), text.slice(start, end), text.slice(end)];
}

/** Moves a cut out of a short word. @param {string} text @param {number} at @param {number} step */
function wordEdge(text, at, step) {
  for (let edge = at; Math.abs(edge - at) <= WORD; edge += step) {
    if (edge === 0 || !/\w\w/.test(text.slice(edge - 1, edge + 1))) return whole(text, edge, step);
  }
  return at;
}

/**
 * Moves a cut out of a surrogate pair.
 * @param {string} text
 * @param {number} at
 * @param {number} step
 */
const whole = (text, at, step) => (Number(text.codePointAt(at - 1)) > 0xffff ? at + step : at);

/** Draws both ends of a long text, and a button for the rest. @param {string} text */
function clipped(text) {
  if (text.length <= 2 * CHARACTERS) return valueText(text);
  const [start, end] = [CHARACTERS / 2, text.length - CHARACTERS / 2].map((at) =>
    whole(text, at, 1),
  );
  const unfold = () => replace(more, [element("span", {}, ...valueText(text.slice(start, end)))]);
  const more = button(`Show ${counted(end - start)} characters`, unfold, { class: "fold" });
  return [...valueText(text.slice(0, start)), more, ...valueText(text.slice(end))];
}
