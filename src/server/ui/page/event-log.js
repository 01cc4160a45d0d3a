// The event log of all nodes, as `quorate events` prints it, and the facts of the first view.

import { element } from "./draw.js";

/**
 * @typedef {{is_limited: boolean, nodes: {node: number, missing: string | null}[],
 *   events: {time_ms: number, node: number, kind: string, text: string}[]}} Events
 */

const PAUSE_MS = 3000;
const ROWS = 200;

/** @param {number} ms */
const date = (ms) => new Date(ms).toLocaleString("sv");

/** @param {import("./nodes.js").Nodes} nodes @returns {import("./paging.js").Source} */
export const eventLogSource = (nodes) => ({
  title: "Event log",
  note: "newest first",
  size: ROWS,
  pauseMs: PAUSE_MS,
  load: async ({ skip }) => pageOf(await nodes.json("/v1/events"), skip),
  draw: (events) => element("ol", { class: "eventlog" }, ...events.map(drawEvent)),
});

/** @param {Events} answer @param {number} skip */
function pageOf({ is_limited: isLimited, nodes, events }, skip) {
  const notes = nodes.flatMap(({ node, missing }) => (missing ? `n${node} ${missing}` : []));
  if (isLimited) notes.push("your token sees only events about the nodes");
  const rows = events.reverse().slice(skip, skip + ROWS);
  return { rows, all: events.length, note: notes.join("; ") };
}

/** @param {Events["events"][0]} event */
const drawEvent = ({ time_ms: ms, node, kind, text }) =>
  element("li", {}, element("time", {}, `${date(ms)} n${node} ${kind}`), text);

/** The quota, the backups and the certificates. @param {import("./main.js").Scene} scene */
export function drawFacts(scene) {
  const nodes = Object.values(scene.nodes);
  const { size = 0, quota = 0 } = nodes.find((node) => node.quota && !node.away) ?? {};
  const backup = Math.max(0, ...nodes.map((node) => node.backup ?? 0));
  const end = Math.min(...nodes.map((node) => node.certificate ?? Infinity));
  // The shortest lag is from the newest report. It is sorted last, so that the map keeps it.
  const archives = nodes.flatMap((node) => (node.away ? [] : (node.archives ?? [])));
  const lags = new Map(archives.sort((one, other) => other[1] - one[1]));
  const facts = [
    quota ? `${Math.floor((100 * size) / quota)} % of the quota is used.` : "",
    backup ? `Last backup: ${date(backup)}.` : "No backup is recorded.",
    ...[...lags].map(([name, seconds]) => `The archive ${name} is ${seconds} s behind.`),
    end < Infinity ? `Certificates expire on ${date(end * 1000).slice(0, 10)}.` : "No TLS.",
  ];
  return element("p", { class: "soft", id: "facts" }, facts.join(" "));
}
