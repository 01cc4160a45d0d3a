// Formats keys and values for display.

import { sameBytes } from "./client/wire.js";
import { element } from "./draw.js";
import { BOM, indented, isJson } from "./json.js";

const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Decodes UTF-8; returns undefined if the bytes are not valid. @param {Uint8Array} bytes */
export function asText(bytes) {
  try {
    return decoder.decode(bytes);
  } catch {
    return undefined;
  }
}

const HEX = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, "0"));

/** @param {Uint8Array} bytes @param {string} [before] a prefix for each byte */
const digits = (bytes, before = "") => bytes.reduce((text, byte) => text + before + HEX[byte], "");

/** Characters that are invisible, look like a space or reorder text, and spaces at an end. */
const HIDDEN_IN_KEYS = /((?! )[\p{Cc}\p{Cf}\p{Z}\p{DI}]|^ +|(?<! ) +$)/u;
/** Values keep their layout, and the joiners that emoji and some scripts need. */
const HIDDEN_IN_VALUES = /((?![\n\t\p{Join_C}]|\r\n)[\p{Cc}\p{Cf}\p{Zl}\p{Zp}])/u;
/** The most marks in one text that get an element of their own. */
const MARKS = 2000;
/** @type {Record<string, string>} */
const SIGNS = { " ": "␣", "\n": "\\n", "\r": "\\r", "\t": "\\t" };

/** @param {string} character */
const signOf = (character) =>
  SIGNS[character] ?? `U+${character.codePointAt(0)?.toString(16).toUpperCase().padStart(4, "0")}`;

/** @param {string} character a byte */
const byteSign = (character) => digits(Uint8Array.of(character.charCodeAt(0)), "\\x");

/** One character for each byte. @param {Uint8Array} bytes */
export function bytewise(bytes) {
  let text = "";
  // A call takes only so many arguments.
  for (let from = 0; from < bytes.length; from += 8192) {
    text += Reflect.apply(String.fromCharCode, null, bytes.subarray(from, from + 8192));
  }
  return text;
}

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
  const printable = bytewise(bytes.map((byte) => (byte > 31 && byte < 127 ? byte : 46)));
  const rows = [];
  for (let from = 0; from < bytes.length; from += 16) {
    const row = bytes.subarray(from, from + 16);
    const text = printable.slice(from, from + 16);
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
  if (!isIndented(text, form)) return text;
  return (text.startsWith(BOM) ? BOM : "") + indented(text);
}

/**
 * The texts that stand for two values in a comparison, and what those leave unsaid. JSON with lines
 * of its own is never indented anew, so each line that is shown is a line that is stored.
 * @param {Uint8Array | undefined} before
 * @param {Uint8Array | undefined} after
 * @param {string} form
 */
export function comparedTexts(before, after, form) {
  const textsIn = (/** @type {string} */ chosen) =>
    [before, after].map((value) => value && laidOut(value, chosen));
  const texts = textsIn(form.replace("json", "auto"));
  if (!before || !after || ["hex", "text"].includes(form)) return { texts, note: "" };
  // Indenting hides a change of the spaces.
  const looksSame = texts[0] === texts[1] && !sameBytes(before, after);
  if (looksSame) return { texts: textsIn("text"), note: "" };
  const [was, is] = [before, after].map((value) => /[\r\n]/.test(asText(value)?.trim() ?? ""));
  const isHidden = was !== is && isJson(asText(was ? after : before) ?? "");
  const note = is ? "stored on several lines instead of one" : "stored on one line, not on several";
  return { texts, note: isHidden ? note : "" };
}

/**
 * "auto" leaves JSON alone if its author gave it lines.
 * @param {string} text
 * @param {string} form
 */
export const isIndented = (text, form) =>
  (form === "json" || (form === "auto" && !/[\r\n]/.test(text.trim()))) && isJson(text);

/** Quotes a word for a POSIX shell. @param {string} word */
const quoted = (word) =>
  /^[\w./:@%+-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;

/**
 * A command line that ends with keys.
 * @param {string} words the command and its other options
 * @param {string} before what comes directly before each key
 * @param {...Uint8Array} keys
 */
export function commandOn(words, before, ...keys) {
  const isPlain = keys.map(asText).every((it) => it !== undefined && !HIDDEN_IN_KEYS.test(it));
  const wordOf = (/** @type {Uint8Array} */ key) =>
    before + quoted(isPlain ? String(asText(key)) : bytewise(key).replace(/[^!-~]|\\/g, byteSign));
  return `quorate ${words} ${isPlain ? "" : "--escaped "}${keys.map(wordOf).join(" ")}`;
}
