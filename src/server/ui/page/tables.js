// Draws tables, and the one of the Metrics view.

import { counted, element } from "./draw.js";
import { drawAlarms } from "./header.js";

/** @typedef {import("./main.js").Scene} Scene */
/** @typedef {import("./main.js").Member} Member */

/**
 * A table whose first column names the rows. On a phone, each row becomes a card.
 * @param {string[]} heads
 * @param {(string | Node)[][]} rows
 * @param {(string | number)[]} [ids] the identity of each row, if rows have controls
 */
export function table(heads, rows, ids = []) {
  const columns = heads.map((head) => element("th", { scope: "col" }, head));
  const body = rows.map(([name, ...cells], row) =>
    element(
      "tr",
      { "data-id": ids[row] },
      element("th", { scope: "row" }, name),
      ...cells.map((cell, place) => element("td", { "data-head": heads[place + 1] }, cell)),
    ),
  );
  return element(
    "table",
    { class: "rows cards" },
    element("thead", {}, element("tr", {}, ...columns)),
    element("tbody", {}, ...body),
  );
}

/** Formats a median and a 99th percentile. @param {[number, number] | null | undefined} times */
const times = (times) => (times ? `${times[0] / 1000} ms\np99 ${times[1] / 1000} ms` : "–");

/** How much of the quota the data takes. @param {Member} node */
const quota = ({ size = 0, quota: kib }) =>
  kib ? `${Math.floor((100 * size) / kib)} % of\n${counted(Math.floor(kib / 1024))} MiB` : "–";

/** The parts of the data that take at least 1 KiB. @param {Member} node */
const parts = (node) =>
  Object.entries(node.parts ?? {})
    .filter(([, kib]) => kib > 0)
    .map(([part, kib]) => `${part} ${counted(kib)} KiB`)
    .join("\n") || "–";

/** @param {Scene} scene */
export function drawMetrics(scene) {
  const nodes = Object.entries(scene.nodes);
  const alarms = drawAlarms(scene);
  /** @type {[string, (node: Member) => string][]} */
  const rows = [
    ["term", (node) => String(node.term ?? "")],
    ["commit index", (node) => counted(node.commit ?? 0)],
    ["applied index", (node) => counted(node.applied ?? 0)],
    ["revision", (node) => counted(node.revision ?? 0)],
    ["keys", (node) => counted(node.keys ?? 0)],
    ["sessions", (node) => counted(node.sessions ?? 0)],
    ["connections of clients", (node) => counted(node.connections ?? 0)],
    ["watches", (node) => counted(node.watches ?? 0)],
    ["write latency", (node) => times(node.write)],
    ["log sync time", (node) => times(node.sync)],
    ["state", (node) => `${counted(node.state ?? 0)} KiB`],
    ["quota", quota],
    ["taken by", parts],
    ["log on disk", (node) => `${counted(node.log ?? 0)} MiB`],
    ["free disk", (node) => `${counted(node.free ?? 0)} GiB`],
    ["memory", (node) => `${counted(node.memory ?? 0)} MiB`],
  ];
  return element(
    "section",
    { class: "metrics" },
    element("h2", {}, "Alarms", element("small", {}, alarms.length > 0 ? "" : "none")),
    element("div", {}, ...alarms),
    table(
      ["metric", ...nodes.map(([id]) => `n${id}`)],
      rows.map(([name, value]) => [
        name,
        ...nodes.map(([, node]) => (node.away ? "–" : value(node))),
      ]),
    ),
    element(
      "p",
      { class: "soft" },
      "These metrics and more, for Prometheus: ",
      element("a", { href: "#prometheus" }, "/metrics"),
    ),
  );
}
