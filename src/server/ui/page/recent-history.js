// What just happened: the headline of the last failover, the bands, and the list of events.

import { drawBands } from "./band.js";
import { clock, element } from "./draw.js";
import { duration } from "./events.js";
import { remembered } from "./memory.js";

/**
 * @typedef {{at: number, text: string, summary?: string, term?: number, witnesses?: number,
 *   details?: [number, string][]}} Entry only a failover has a `term`
 * @typedef {Entry & {key: string}} Row
 * @typedef {{now: number, entries?: Record<string, Entry>,
 *   bands?: Record<string, import("./band.js").Mark[]>}} RecentHistory
 * @typedef {import("./main.js").Scene} Scene
 */

/** The most events after the last failover that the Cluster view lists. */
const RECENT = 3;
const RAFT_NOTE = "the failovers that the nodes remember, and the newest 100 other events";

/** Newest first. @returns {Row[]} */
function historyRows() {
  const rows = Object.entries(remembered().entries).map(([key, entry]) => ({ key, ...entry }));
  return rows.sort((a, b) => b.at - a.at);
}

/** @param {number} ms */
function ago(ms) {
  if (ms < 60_000) return `${Math.max(0, Math.floor(ms / 1000))} s ago`;
  if (ms < 3_600_000) return `${Math.floor(ms / 60_000)} min ago`;
  return `${Math.floor(ms / 3_600_000)} h ago`;
}

/** @param {Row} row @param {string} title */
function drawDetails({ key, details = [] }, title) {
  const steps = details.map(([ms, text]) =>
    element("li", {}, element("time", {}, duration(ms)), text),
  );
  return element(
    "details",
    { "data-id": key },
    element("summary", {}, title),
    element("ol", {}, ...steps),
  );
}

/** @param {Row} row @param {string} href the address of its replay */
function drawFailover(row, href) {
  return element(
    "div",
    { class: "failover" },
    element("b", {}, row.text),
    element("a", { class: "button", href }, "▶ Replay"),
    element("p", {}, row.summary ?? ""),
    drawDetails(row, "Step by step"),
  );
}

/** @param {Row} row */
function drawRow(row) {
  const time = element("time", {}, clock(row.at));
  const id = { "data-id": row.key };
  if (row.term) return element("li", id, time, drawFailover(row, `#film/${row.term}`));
  return element("li", id, time, row.details ? drawDetails(row, row.text) : row.text);
}

/** @param {Row[]} rows */
const drawList = (rows) => element("ol", { class: "events" }, ...rows.map(drawRow));

/** The history's part of the Cluster view. @param {Scene} scene */
export function drawRecentHistory(scene) {
  const rows = historyRows();
  const last = rows.find((row) => row.term);
  const recent = last ? rows.slice(0, rows.indexOf(last)) : rows;
  const more = recent.length - RECENT;
  const when = last && scene.story ? `${ago(scene.story.now - last.at)}, at ${clock(last.at)}` : "";
  return element(
    "div",
    { class: "story" },
    element("h2", {}, "Last change of leader", element("small", {}, when)),
    last ? drawFailover(last, "#film") : element("a", { href: "#film" }, "Look for a replay"),
    drawBands(scene.story && remembered()),
    element("h2", { hidden: recent.length === 0 }, last ? "Since that change" : "Events"),
    drawList(recent.slice(0, RECENT)),
    more > 0 ? element("a", { href: "#events" }, `${more} more in Events`) : "",
  );
}

/** The Events view. @param {Scene} scene @param {Element} eventLog */
export function drawEvents(scene, eventLog) {
  const rows = historyRows();
  return element(
    "div",
    { class: "story" },
    drawBands(scene.story && remembered()),
    eventLog,
    element("h2", {}, "Raft", element("small", {}, RAFT_NOTE)),
    drawList(rows),
  );
}
