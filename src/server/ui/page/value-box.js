// Draws a value, with what Kubernetes says it is, and a fold that hides a Secret.

import { element } from "./draw.js";
import { coloured, looksLikeJson } from "./json.js";
import { factsOf, isSecret } from "./kubernetes.js";
import { isHex, laidOut, valueText } from "./values.js";

/** A larger text is drawn plain, in chunks that the browser lays out when they come into view. */
const LARGE = { lines: 4000, characters: 200_000 };
const CHUNK_LINES = 500;

/** @param {{key: Uint8Array, value: Uint8Array}} entry @param {string} form */
export function valueBox({ key, value }, form) {
  const asHex = isHex(value, form);
  const attributes = { class: asHex ? "value hex" : "value", tabindex: 0 };
  const drawn = element("pre", attributes, ...drawText(laidOut(value, form), asHex));
  const facts = Object.entries(factsOf(value) ?? {}).flatMap(([label, fact]) =>
    fact && typeof fact === "string"
      ? [element("dt", {}, label), element("dd", {}, ...valueText(fact))]
      : [],
  );
  const list = facts.length > 0 ? [element("dl", { class: "facts" }, ...facts)] : [];
  return element("div", {}, ...list, isSecret(key, value) ? folded(drawn) : drawn);
}

/** @param {string} text @param {boolean} asHex */
function drawText(text, asHex) {
  const lines = text.match(/[^\n]*\n|[^\n]+/g) ?? [];
  if (lines.length > LARGE.lines || text.length > LARGE.characters) {
    return Array.from({ length: Math.ceil(lines.length / CHUNK_LINES) }, (_, at) => {
      const chunk = lines.slice(at * CHUNK_LINES, (at + 1) * CHUNK_LINES).join("");
      return element("span", { class: "chunk" }, ...valueText(chunk));
    });
  }
  if (asHex) return [text];
  const isJson = looksLikeJson(text);
  const drawn = lines.map((line) => (isJson ? coloured(line, valueText) : valueText(line)));
  if (lines.length < 2) return drawn.flat();
  return drawn.map((parts) => element("span", { class: "line" }, ...parts));
}

/** @param {HTMLElement} secret */
export const folded = (secret) =>
  element("details", { class: "secret" }, element("summary", {}, "Show this Secret"), secret);
