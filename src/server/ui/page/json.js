// Reads JSON as text. Parsing it would round large numbers, and lose escapes and repeated keys.

import { element } from "./draw.js";

/** @typedef {{at: number, problem: string}} Mistake */
/**
 * @typedef {object} Container The text of an object or array, in pieces.
 * @property {string} head up to the opening bracket, which it includes
 * @property {string[]} gaps what comes before each member: spaces, and a comma between two
 * @property {string[]} members
 * @property {string} tail all after the last member
 */

export const BOM = "\uFEFF";
/** The most levels that are indented, which bounds the size of the text. */
export const DEEPEST = 32;
/** The parts of valid JSON. An empty array or object is one part. */
const PARTS = /"[^"\\]*(?:\\.[^"\\]*)*"|\[\s*\]|\{\s*\}|[[\]{}:,]|[^\s[\]{}:,"]+/g;
/** The parts of any text. A string may lack its closing quote. */
const LOOSE_PARTS = /"[^"\\\n]*(?:\\.[^"\\\n]*)*"?|[[\]{}:,]|[^ \t\r\n[\]{}:,"]+/g;
const LITERAL = /^(true|false|null|-?(0|[1-9]\d*)(\.\d+)?([eE][+-]?\d+)?)$/;
/** A longer line gets no colours. */
const LONGEST_COLOURED = 2000;

/**
 * Whether a text begins like an object or an array, and not like `[section]`.
 * @param {string} text
 */
export const looksLikeJson = (text) =>
  /^\s*(\{\s*["}]|\[\s*([[\]{"\d-]|true|false|null))/.test(text);

/** @param {string} text */
function parses(text) {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** Whether a text is a valid object or array. A lone `10` is rarely meant as JSON. */
export const isJson = (/** @type {string} */ text) =>
  looksLikeJson(text) && parses(text.replace(/^\uFEFF/, ""));

/** Indents valid JSON. @param {string} json */
export function indented(json) {
  let text = "";
  let depth = 0;
  let isLineFull = false;
  for (const [part] of json.matchAll(PARTS)) {
    if (closes(part)) depth -= 1;
    if (isLineFull || closes(part)) text += `\n${"  ".repeat(Math.min(depth, DEEPEST))}`;
    text += part === ":" ? ": " : withoutSpaces(part);
    if (opens(part)) depth += 1;
    isLineFull = opens(part) || part === ",";
  }
  return text;
}

const opens = (/** @type {string} */ part) => part === "{" || part === "[";
const closes = (/** @type {string} */ part) => part === "}" || part === "]";

/** @param {string} part */
const withoutSpaces = (part) => ("[{".includes(part[0]) ? part.replace(/\s+/, "") : part);

/**
 * Cuts an object or array, with or without a name before it, at its own commas. Returns undefined
 * for other values, and for empty ones.
 * @param {string} json
 * @returns {Container | undefined}
 */
export function containerOf(json) {
  /** Where the head ends, and then where each member starts and ends. */
  const cuts = /** @type {number[]} */ ([]);
  let [depth, end] = [0, 0];
  for (const { 0: part, index } of json.matchAll(PARTS)) {
    if (closes(part)) depth -= 1;
    if (depth === 1 && part === ",") cuts.push(end);
    else if (depth === 0 && closes(part)) cuts.push(end);
    else if (depth === 0 && opens(part)) cuts.push(index + 1);
    else if (cuts.length % 2 === 1) cuts.push(index);
    if (opens(part)) depth += 1;
    end = index + part.length;
  }
  if (cuts.length === 0) return undefined;
  const pieces = cuts.slice(1).map((cut, at) => json.slice(cuts[at], cut));
  return {
    head: json.slice(0, cuts[0]),
    gaps: pieces.filter((_, at) => at % 2 === 0),
    members: pieces.filter((_, at) => at % 2 === 1),
    tail: json.slice(cuts.at(-1)),
  };
}

/**
 * The first colon and comma of valid JSON that do not end a line, each with the spaces after it.
 * @param {string} json
 */
export function separatorsOf(json) {
  /** @type {Record<string, string | undefined>} */
  const found = {};
  for (const { 0: part, index } of json.matchAll(PARTS)) {
    if (part === ":" || part === ",") found[part] ??= /^.[ \t]*(?!\s)/.exec(json.slice(index))?.[0];
    if (found[":"] && found[","]) break;
  }
  return { ":": found[":"] ?? ":", ",": found[","] ?? found[":"]?.replace(":", ",") ?? "," };
}

/**
 * Joins the parts of a piece of valid JSON.
 * @param {string} json
 * @param {Record<string, string>} [by]
 */
export const compacted = (json, by = {}) =>
  (json.match(PARTS) ?? [])
    .map((part) => (part.length > 1 ? withoutSpaces(part) : (by[part] ?? part)))
    .join("");

/** How many members of valid JSON a parser drops, because their name is repeated. */
export function droppedMembers(/** @type {string} */ json) {
  const names = (/** @type {string} */ text) => text.match(PARTS)?.filter((it) => it === ":") ?? [];
  return names(json).length - names(JSON.stringify(JSON.parse(json))).length;
}

/**
 * Finds the first mistake. Browsers word theirs differently, and not all name a place.
 * @param {string} text
 * @returns {Mistake | undefined}
 */
export function firstMistake(text) {
  const grammar = new Grammar();
  let end = 0;
  for (const { 0: part, index } of text.matchAll(LOOSE_PARTS)) {
    const mistake = grammar.take(part, index, end);
    if (mistake) return mistake;
    end = index + part.length;
  }
  if (grammar.closers.length > 0)
    return { at: end, problem: `a ${grammar.closers.at(-1)} is missing` };
  return grammar.expects === "comma" ? undefined : { at: end, problem: "a value is missing" };
}

class Grammar {
  /** The brackets that are due, innermost last. @type {string[]} */
  closers = [];
  /** @type {"value" | "name" | "colon" | "comma"} */
  expects = "value";
  #previous = "";

  /**
   * @param {string} part
   * @param {number} at
   * @param {number} end where the previous part ends, which is where a missing one belongs
   * @returns {Mistake | undefined}
   */
  take(part, at, end) {
    const previous = this.#previous;
    this.#previous = part;
    const closer = this.closers.at(-1);
    if (part === closer && previous === ",")
      return { at: end - 1, problem: "this comma is too many" };
    if (part === closer && (this.expects === "comma" || previous === "{" || previous === "[")) {
      this.closers.pop();
      this.expects = "comma";
      return undefined;
    }
    if (this.expects === "comma") return this.#takeComma(part, at, end);
    if (this.expects === "colon") {
      this.expects = "value";
      return part === ":" ? undefined : { at: end, problem: "a colon is missing" };
    }
    const problem = this.expects === "name" ? this.#takeName(part) : this.#takeValue(part);
    return problem ? { at, problem } : undefined;
  }

  /** @param {string} part @param {number} at @param {number} end */
  #takeComma(part, at, end) {
    const closer = this.closers.at(-1);
    if (!closer) return { at, problem: "there is more text after the end" };
    if (part === "}" || part === "]") return { at, problem: `a ${closer} is missing` };
    this.expects = closer === "}" ? "name" : "value";
    return part === "," ? undefined : { at: end, problem: "a comma is missing" };
  }

  /** @param {string} part */
  #takeName(part) {
    this.expects = "colon";
    return part[0] === '"' ? problemOfString(part) : "a name in double quotes is missing";
  }

  /** @param {string} part */
  #takeValue(part) {
    if (part === "{" || part === "[") {
      this.closers.push(part === "{" ? "}" : "]");
      this.expects = part === "{" ? "name" : "value";
      return undefined;
    }
    this.expects = "comma";
    if (part[0] === '"') return problemOfString(part);
    if ("]}:,".includes(part[0])) return "a value is missing";
    return LITERAL.test(part)
      ? undefined
      : "this is not a number, true, false, null or quoted text";
  }
}

/** @param {string} part */
function problemOfString(part) {
  if (parses(part)) return undefined;
  if (part.length < 2 || !part.endsWith('"')) return "this text lacks its closing quote";
  return "this text has a wrong escape or a control character";
}

/** Checks a text as JSON, if it is meant to be that. @param {string} text @param {boolean} must */
export function inspected(text, must) {
  const isMeant = must || looksLikeJson(text);
  const mistake = isMeant ? firstMistake(text) : undefined;
  if (!mistake) return { isMeant, mistake, words: "" };
  const lines = text.slice(0, mistake.at).split("\n");
  const place = `line ${lines.length}, column ${lines[lines.length - 1].length + 1}`;
  return { isMeant, mistake, words: `Not valid JSON at ${place}: ${mistake.problem}.` };
}

/**
 * Colours a line of JSON, which need not be valid.
 * @param {string} line
 * @param {(text: string) => (Node | string)[]} draw
 */
export function coloured(line, draw) {
  if (line.length > LONGEST_COLOURED) return draw(line);
  const drawn = [];
  let end = 0;
  for (const { 0: part, index } of line.matchAll(LOOSE_PARTS)) {
    if (part[0] !== '"' && !LITERAL.test(part)) continue;
    drawn.push(...draw(line.slice(end, index)));
    end = index + part.length;
    const quoted = /^\s*:/.test(line.slice(end)) ? "json-name" : "json-text";
    drawn.push(
      element("span", { class: part[0] === '"' ? quoted : "json-literal" }, ...draw(part)),
    );
  }
  return [...drawn, ...draw(line.slice(end))];
}
