// Formats keys and values for display.

import { element } from "./draw.js";

/** @typedef {import("./client/wire.js").Entry} Entry */

const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Decodes UTF-8; returns undefined if the bytes are not valid. @param {Uint8Array} bytes */
export function asText(bytes) {
  try {
    return decoder.decode(bytes);
  } catch {
    return undefined;
  }
}

/** @param {Uint8Array} bytes @param {string} [before] a prefix for each byte */
const digits = (bytes, before = "") =>
  [...bytes].map((byte) => before + byte.toString(16).padStart(2, "0")).join("");

/** Formats a key as text, or in hexadecimal if it is not UTF-8. @param {Uint8Array} key */
export const shown = (key) => asText(key) ?? `bytes ${digits(key)}`;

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
 * Formats a value as text, indented JSON or a hex dump.
 * @param {Uint8Array} value
 * @param {string} form
 */
export function laidOut(value, form) {
  const text = asText(value);
  if (form === "hex" || text === undefined) return hex(value);
  if (form !== "json") return text;
  try {
    JSON.parse(text);
  } catch {
    return `This value is not valid JSON.\n\n${text}`;
  }
  return indented(text);
}

/** Indents JSON without parsing its numbers, which could lose digits. @param {string} json */
function indented(json) {
  let depth = 0;
  const line = (/** @type {number} */ by) => {
    depth += by;
    return `\n${"  ".repeat(depth)}`;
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
  const middle = text.slice(head, text.length - tail);
  return element(
    "pre",
    {},
    text.slice(0, head),
    ...(middle ? [element("mark", {}, middle)] : []),
    text.slice(text.length - tail),
  );
}

/** Quotes a word for a POSIX shell. @param {string} word */
const quoted = (word) =>
  /^[\w./:@%+-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;

/** The command that reads a key. @param {Uint8Array} key */
export function command(key) {
  const text = asText(key);
  return text === undefined
    ? `quorate get --escaped -- '${digits(key, "\\x")}'`
    : `quorate get -- ${quoted(text)}`;
}
