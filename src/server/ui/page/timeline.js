// The timeline of all nodes, as `quorate events` prints it, and the facts of the first view.

import { element } from "./draw.js";
import { notLoaded } from "./key-parts.js";

/**
 * @typedef {{is_limited: boolean, nodes: {node: number, missing: string | null}[],
 *   events: {time_ms: number, node: number, kind: string, text: string}[]}} Events
 */

const PAUSE_MS = 3000;
/** The most rows. `quorate events` has the others. */
const ROWS = 200;

/** @param {number} ms */
const date = (ms) => new Date(ms).toLocaleString("sv");

export class Timeline {
  /** Draws the last answer. */
  draw = () => element("div");
  #dueAt = 0;

  /** @param {import("./nodes.js").Nodes} nodes */
  constructor(nodes) {
    this.nodes = nodes;
  }

  async update() {
    if (performance.now() < this.#dueAt) return;
    this.#dueAt = Infinity;
    try {
      const answer = await this.nodes.json("/v1/events");
      this.draw = () => drawTimeline(answer);
    } catch (error) {
      this.draw = () => notLoaded("the timeline", error);
    }
    this.#dueAt = performance.now() + PAUSE_MS;
  }
}

/** @param {Events} answer */
function drawTimeline({ is_limited: isLimited, nodes, events }) {
  const notes = nodes.flatMap(({ node, missing }) => (missing ? `n${node} ${missing}` : []));
  if (isLimited) notes.push("your token sees only events about the nodes");
  if (events.length > ROWS) notes.push("quorate events has older ones");
  const rows = events
    .slice(-ROWS)
    .reverse()
    .map(({ time_ms: ms, node, kind, text }) =>
      element("li", {}, element("time", {}, `${date(ms)} n${node} ${kind}`), text),
    );
  return element(
    "div",
    {},
    element("h2", {}, "Timeline", element("small", {}, ["newest first", ...notes].join("; "))),
    element("ol", { class: "timeline" }, ...rows),
  );
}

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
