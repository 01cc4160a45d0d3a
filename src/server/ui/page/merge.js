// Combines two edits of one text, unless they changed the same line.

import { EditableText } from "./editable-text.js";
import { droppedMembers, isJson } from "./json.js";
import { matchLines } from "./line-matches.js";
import { asText } from "./values.js";

/** @typedef {{from: number, to: number, lines: string[]}} Edit Replaces the lines [from, to). */

/**
 * Like `merged`, for stored values and the text in the editor.
 * @param {Uint8Array} base @param {string} mine @param {Uint8Array} theirs @param {string} form
 */
export function mergedValues(base, mine, theirs, form) {
  const [old, current] = [base, theirs].map(asText);
  if (old === undefined || current === undefined) return { obstacle: "the value is not text" };
  return merged(new EditableText(old, form).shown, mine, new EditableText(current, form).shown);
}

/**
 * Returns the combined text, or why there is none. Where both add lines, theirs come first.
 * @param {string} base
 * @param {string} mine
 * @param {string} theirs
 * @returns {{text?: string, obstacle?: string}}
 */
export function merged(base, mine, theirs) {
  const texts = [base, mine, theirs];
  // A comma at the end of a line belongs to neither edit: it only says that a member follows.
  const asJson = texts.every(isJson);
  const [old, ...edited] = texts.map((text) => linesOf(asJson ? withoutCommas(text) : text));
  const { lines, clash } = applied(old, [...editsOf(old, edited[1]), ...editsOf(old, edited[0])]);
  if (!lines) return { obstacle: `you both changed line ${clash}` };
  const [had, iHave, theyHave] = texts.map((text) => text.endsWith("\n"));
  const ending = lines.length > 0 && (iHave === had ? theyHave : iHave) ? "\n" : "";
  const text = (asJson ? withCommas(lines) : lines).join("\n") + ending;
  const obstacle = asJson && jsonObstacle(text, [mine, theirs]);
  return obstacle ? { obstacle } : { text };
}

/** @param {string} text */
const linesOf = (text) => (text ? text.replace(/\n$/, "").split("\n") : []);

/** @param {string[]} before @param {string[]} after */
function editsOf(before, after) {
  /** @type {Edit[]} */
  const edits = [];
  let [from, start] = [0, 0];
  [...matchLines(before, after), before.length].forEach((to, at) => {
    if (to < 0) return;
    if (to > from || at > start) edits.push({ from, to, lines: after.slice(start, at) });
    [from, start] = [to + 1, at + 1];
  });
  // Line by line, a change that both have made is recognized beside one that only one has made.
  return edits.flatMap((edit) => (edit.lines.length === edit.to - edit.from ? split(edit) : edit));
}

/** @param {Edit} edit */
const split = ({ from, lines }) =>
  lines.map((line, at) => ({ from: from + at, to: from + at + 1, lines: [line] }));

/**
 * The edited lines, or the number of the first line on which two edits disagree.
 * @param {string[]} lines
 * @param {Edit[]} edits
 */
function applied(lines, edits) {
  /** @type {Edit[]} */
  const kept = [];
  for (const edit of edits.sort((one, other) => one.from - other.from || one.to - other.to)) {
    const last = kept.at(-1);
    if (last && includes(last, edit)) continue;
    if (last && includes(edit, last)) kept.pop();
    else if (last && edit.from < last.to) return { clash: edit.from + 1 };
    kept.push(edit);
  }
  const parts = kept.flatMap((edit, at) => [lines.slice(kept[at - 1]?.to, edit.from), edit.lines]);
  return { lines: [...parts, lines.slice(kept.at(-1)?.to)].flat() };
}

/** Whether an edit does the same as another, and perhaps adds lines after that. */
function includes(/** @type {Edit} */ edit, /** @type {Edit} */ other) {
  if (edit.from !== other.from || edit.to !== other.to) return false;
  if (other.lines.length < other.to - other.from && edit.lines.length !== other.lines.length) {
    return false; // One has removed a line that the other has replaced.
  }
  return other.lines.every((line, at) => line === edit.lines[at]);
}

/** @param {string} json */
const withoutCommas = (json) => json.replace(/,(?=[ \t]*\n)/g, "");

/** @param {string[]} lines of JSON, without the commas at their ends */
function withCommas(lines) {
  const filled = lines.flatMap((line, at) => (line.trim() ? at : []));
  const result = [...lines];
  for (const [place, at] of filled.slice(0, -1).entries()) {
    const code = lines[at].trimEnd();
    const next = lines[filled[place + 1]].trimStart();
    if ("[{:".includes(code.slice(-1)) || "]}:,".includes(next[0])) continue;
    result[at] = `${code},${lines[at].slice(code.length)}`;
  }
  return result;
}

/** @param {string} combined @param {string[]} edited */
function jsonObstacle(combined, edited) {
  if (!isJson(combined)) return "the result would not be valid JSON";
  const isRepeated = edited.every((text) => droppedMembers(text) < droppedMembers(combined));
  return isRepeated ? "you both added a member of the same name" : undefined;
}
