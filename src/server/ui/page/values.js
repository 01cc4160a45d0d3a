// Formats keys and values for display.

import { element } from "./draw.js";

const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Decodes UTF-8; returns undefined if the bytes are not valid. @param {Uint8Array} bytes */
export function asText(bytes) {
  try {
    return decoder.decode(bytes);
  } catch {
    return undefined;
  }
}

/** @param {string} text */
export const fromBase64 = (text) => Uint8Array.from(atob(text), (byte) => byte.charCodeAt(0));

/** @param {Uint8Array} bytes @param {string} [before] a prefix for each byte */
const digits = (bytes, before = "") =>
  [...bytes].map((byte) => before + byte.toString(16).padStart(2, "0")).join("");

/** Characters that are invisible, look like a space or reorder text, and spaces at an end. */
const HIDDEN_IN_KEYS = /((?! )[\p{Cc}\p{Cf}\p{Z}\p{DI}]|^ +|(?<! ) +$)/u;
/** Values keep their layout, and the joiners that emoji and some scripts need. */
const HIDDEN_IN_VALUES = /((?![\n\t\p{Join_C}]|\r\n)[\p{Cc}\p{Cf}\p{Zl}\p{Zp}])/u;
/** The most marks in one text that get an element of their own. */
const MARKS = 2000;
/** The most levels of JSON that are indented, which bounds the size of the text. */
const DEEPEST = 32;
/** @type {Record<string, string>} */
const SIGNS = { " ": "␣", "\n": "\\n", "\r": "\\r", "\t": "\\t" };

/** @param {string} character */
const signOf = (character) =>
  SIGNS[character] ?? `U+${character.codePointAt(0)?.toString(16).toUpperCase().padStart(4, "0")}`;

/** @param {string} character a byte */
const byteSign = (character) => digits(Uint8Array.of(character.charCodeAt(0)), "\\x");

/** One character for each byte. @param {Uint8Array} bytes */
const bytewise = (bytes) => Array.from(bytes, (byte) => String.fromCharCode(byte)).join("");

/**
 * Replaces the characters that `hidden` captures with visible marks.
 * @param {string} text
 * @param {RegExp} hidden
 * @param {(character: string) => string} sign
 */
function withMarks(text, hidden, sign) {
  const parts = text.split(hidden).map((part, at) => (at % 2 ? part.replace(/./gsu, sign) : part));
  const drawn = parts
    .slice(0, 2 * MARKS)
    .map((part, at) => (at % 2 ? element("span", { class: "unprintable" }, part) : part));
  return [...drawn, parts.slice(2 * MARKS).join("")].filter(Boolean);
}

/** Draws a key so that it hides nothing and cannot reorder other text. @param {Uint8Array} key */
export function keyName(key) {
  const text = asText(key);
  const parts =
    text === undefined
      ? withMarks(bytewise(key), /([^!-~]+)/, byteSign)
      : withMarks(text, HIDDEN_IN_KEYS, signOf);
  return element("bdi", { dir: "ltr" }, ...parts);
}

/** @param {string} text */
export const valueText = (text) => withMarks(text, HIDDEN_IN_VALUES, signOf);

/** A value for the clipboard: its text, or else hexadecimal digits. @param {Uint8Array} value */
export const toCopy = (value) => asText(value) ?? digits(value);

/** @param {Uint8Array} bytes */
function hex(bytes) {
  const rows = [];
  for (let from = 0; from < bytes.length; from += 16) {
    const row = bytes.slice(from, from + 16);
    const text = [...row]
      .map((byte) => (byte > 31 && byte < 127 ? String.fromCharCode(byte) : "."))
      .join("");
    rows.push(`${from.toString(16).padStart(6, "0")} ${digits(row, " ").padEnd(48)}  ${text}`);
  }
  return rows.join("\n");
}

/**
 * Whether to show a hex dump. "auto" also does so for Kubernetes' envelope, even if it is UTF-8.
 * @param {Uint8Array} value
 * @param {string} form
 */
export function isHex(value, form) {
  const text = asText(value);
  return form === "hex" || text === undefined || (form === "auto" && text.startsWith("k8s\0"));
}

/**
 * Formats a value as text, indented JSON or a hex dump.
 * @param {Uint8Array} value
 * @param {string} form
 */
export function laidOut(value, form) {
  const text = asText(value);
  if (text === undefined || isHex(value, form)) return hex(value);
  if (form === "text") return text;
  try {
    JSON.parse(text);
  } catch {
    return form === "json" ? `This value is not valid JSON.\n\n${text}` : text;
  }
  return indented(text);
}

/** Indents JSON without parsing its numbers, which could lose digits. @param {string} json */
function indented(json) {
  let depth = 0;
  const line = (/** @type {number} */ by) => {
    depth += by;
    return `\n${"  ".repeat(Math.min(depth, DEEPEST))}`;
  };
  const parts = json.match(/"(?:[^"\\]|\\.)*"|\[\s*\]|\{\s*\}|[[\]{}:,]|[^\s[\]{}:,"]+/g) ?? [];
  return parts
    .map((part) => {
      if (part === "{" || part === "[") return part + line(1);
      if (part === "}" || part === "]") return line(-1) + part;
      if (part === ",") return part + line(0);
      return part === ":" ? ": " : part;
    })
    .join("");
}

/**
 * Detects a text's line endings, which a text area would otherwise normalize.
 * @param {string} text
 */
export function lineEnds(text) {
  if (!text.includes("\r")) return "\n";
  return /\r(?!\n)|(?<!\r)\n/.test(text) ? "mixed" : "\r\n";
}

/**
 * Highlights the part of `text` that differs from `before`.
 * @param {string} text
 * @param {string} before
 */
export function marked(text, before) {
  let head = 0;
  let tail = 0;
  const shorter = Math.min(text.length, before.length);
  while (head < shorter && text[head] === before[head]) head += 1;
  while (tail < shorter - head && text.at(-1 - tail) === before.at(-1 - tail)) tail += 1;
  if (isWithinPair(text, head)) head -= 1;
  if (isWithinPair(text, text.length - tail)) tail -= 1;
  const middle = text.slice(head, text.length - tail);
  return element(
    "pre",
    {},
    ...valueText(text.slice(0, head)),
    ...(middle ? [element("mark", {}, ...valueText(middle))] : []),
    ...valueText(text.slice(text.length - tail)),
  );
}

/**
 * Whether a cut would split a surrogate pair or a line ending.
 * @param {string} text
 * @param {number} at
 */
const isWithinPair = (text, at) =>
  at > 0 && (Number(text.codePointAt(at - 1)) > 0xffff || text.startsWith("\r\n", at - 1));

/** Quotes a word for a POSIX shell. @param {string} word */
const quoted = (word) =>
  /^[\w./:@%+-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;

/** The command that reads a key. @param {Uint8Array} key */
export function command(key) {
  const text = asText(key);
  if (text !== undefined && !HIDDEN_IN_KEYS.test(text)) return `quorate get -- ${quoted(text)}`;
  return `quorate get --escaped -- ${quoted(bytewise(key).replace(/[^!-~]|\\/g, byteSign))}`;
}
