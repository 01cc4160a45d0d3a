// Frames a value: what Kubernetes says it is, and a fold that hides a Secret.

import { element } from "./draw.js";
import { factsOf, isSecret } from "./kubernetes.js";
import { isHex, valueText } from "./values.js";

/**
 * @param {{key: Uint8Array, value: Uint8Array}} entry
 * @param {string} form
 * @param {HTMLElement} drawn the value in that form
 */
export function valueBox({ key, value }, form, drawn) {
  drawn.classList.toggle("hex", isHex(value, form));
  const facts = Object.entries(factsOf(value) ?? {}).flatMap(([label, fact]) =>
    fact && typeof fact === "string"
      ? [element("dt", {}, label), element("dd", {}, ...valueText(fact))]
      : [],
  );
  const list = facts.length > 0 ? [element("dl", { class: "facts" }, ...facts)] : [];
  return element("div", {}, ...list, isSecret(key, value) ? folded(drawn) : drawn);
}

/** @param {HTMLElement} secret */
export const folded = (secret) =>
  element("details", { class: "secret" }, element("summary", {}, "Show this Secret"), secret);
