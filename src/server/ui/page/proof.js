// Draws the results of the playground's checks as large numbers.

import { counted, element } from "./draw.js";

/** @param {string} value @param {string} name @param {string} [kind] */
function figure(value, name, kind) {
  return element("li", {}, element("b", { class: kind }, value), ` ${name}`);
}

/** A count that must stay zero. @param {number} count @param {string} name */
const violations = (count, name) => figure(counted(count), name, count === 0 ? "good" : "bad");

/** @param {number | null | undefined} ms */
function length(ms) {
  if (!ms) return "–";
  return ms < 1000 ? `${ms} ms` : `${(ms / 1000).toFixed(1)} s`;
}

/** @param {import("./remote.js").Playground} state */
export function drawProof(state) {
  return element(
    "ul",
    { class: "proof", "aria-label": "What the playground's clients have found" },
    figure(counted(state.acknowledged), "acknowledged"),
    figure(counted(state.reads), "reads checked"),
    violations(state.lost, "lost"),
    violations(state.stale, "stale"),
    violations(state.doubled, "doubled"),
    figure(length(state.outage_ms), "outage now", state.outage_ms ? "bad" : undefined),
    figure(length(state.last_outage_ms), "last outage"),
    figure(length(state.longest_outage_ms), "longest"),
  );
}
