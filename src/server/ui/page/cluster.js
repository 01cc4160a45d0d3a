// The Cluster view: the ring, each node's log, and the latest events.

import { colour, counted, element } from "./draw.js";
import { cutOf, faultSigns, isStopped } from "./faults.js";
import { behind, recordGrowth } from "./lag.js";
import { drawRing, messagesOf } from "./ring.js";
import { drawRecentHistory } from "./recent-history.js";
import { drawFacts } from "./event-log.js";

/** @typedef {import("./main.js").Scene} Scene */
/** @typedef {import("./main.js").Member} Member */

const CELLS = 14;
const STOPPED = { away: "stopped", down: true, vouched: false };
/** @type {Record<string, string>} */
const DISK_SIGNS = { slow: "slow disk", full: "full disk", hangs: "disk hangs" };

/** The id of the node that leads and answers, if any. @param {Scene} scene */
export function leaderOf({ nodes }) {
  const [id] = Object.entries(nodes).find(([, it]) => it.role === "leader" && !it.away) ?? [];
  return id === undefined ? undefined : Number(id);
}

/**
 * Returns each node as the leader's report describes it. The nodes report at slightly different
 * times, so by their own reports they would seem to be behind or ahead.
 * @param {Scene} scene
 * @returns {[number, Member][]}
 */
export function together(scene) {
  /** @type {[number, Member][]} */
  const nodes = Object.entries(scene.nodes).map(([id, node]) => [
    Number(id),
    // When the playground stops the last node, no node is left to report that.
    isStopped(scene.faults, Number(id)) ? { ...node, ...STOPPED } : node,
  ]);
  const leader = nodes.find(([, node]) => node.role === "leader" && !node.away)?.[1];
  if (!leader) return nodes;
  const { last = 0, terms = [], commit } = leader;
  recordGrowth(last);
  return nodes.map(([id, node]) => {
    const [match, state] = leader.peers?.[id] ?? [];
    // A follower's log matches the leader's only while replication runs without conflict.
    if (node.away || match === undefined || state !== "replicate") return [id, node];
    return [
      id,
      {
        ...node,
        last: match,
        commit,
        terms: terms.slice(0, Math.max(0, terms.length - (last - match))),
      },
    ];
  });
}

/** How far a node is behind, in words. @param {Member} node @param {number} last */
export function lag(node, last) {
  if (node.vouched) return "not seen from here";
  if (node.away) return "does not answer";
  if (node.silent) return `silent for ${(node.silent / 1000).toFixed(1)} s`;
  if (node.receiving !== null && node.receiving !== undefined)
    return `receiving a snapshot, ${node.receiving}%`;
  if (node.role === "leader") return `${counted(node.commit ?? 0)} agreed`;
  return behind(node.last ?? 0, last);
}

/** @param {Scene} scene @param {Member & {id: number}} node */
function signsOf(scene, { id, disk, away }) {
  const reported = disk && !away ? [DISK_SIGNS[disk] ?? disk] : [];
  return [...new Set([...reported, ...faultSigns(scene.faults, id)])];
}

/** @param {Scene} scene */
function ring(scene) {
  const nodes = together(scene).map(([id, node]) => ({ id, ...node }));
  const leader = nodes.find((node) => node.role === "leader" && !node.away);
  const last = Math.max(0, ...nodes.map((node) => node.last ?? 0));
  const members = nodes.map((node) => ({
    id: node.id,
    role: node.role ?? "unknown",
    term: node.term ?? 0,
    gone: Boolean(node.down) && !node.vouched,
    silent: Boolean(node.silent || node.away),
    signs: signsOf(scene, node),
    timer: 1 - (node.heard ?? 0) / Math.max(1, scene.timeout),
    notes:
      node === leader
        ? [`term ${node.term}`, `${counted(scene.rates.writes)} writes/s`]
        : [lag(node, last)],
  }));
  const links = nodes.flatMap((from) =>
    nodes
      .filter((to) => to.id > from.id)
      .map((to) => {
        const [head, other] = to === leader ? [to, from] : [from, to];
        const flows = head === leader;
        const isAbsent = Boolean(other.away || other.silent) && !other.vouched;
        const cut = flows && (isAbsent || leader?.peers?.[other.id]?.[2] === false);
        return {
          from: head.id,
          to: other.id,
          flow: flows && !cut ? scene.rates.writes : 0,
          cut,
          blocked: cutOf(scene.faults, head.id, other.id),
          faint: !flows,
          note: flows && !cut ? trip(head, other.id) : "",
        };
      }),
  );
  const messages = scene.newest.flatMap(([, node, what, , , other]) =>
    messagesOf(
      { what, nodes: [node], other },
      nodes.filter((it) => !it.away || it.vouched).map((it) => it.id),
    ),
  );
  const label = leader
    ? `${nodes.length} nodes; n${leader.id} leads in term ${leader.term}`
    : `${nodes.length} nodes, and no leader`;
  return drawRing({ label, nodes: members, links, messages, answers: scene.proof !== undefined });
}

/**
 * The round-trip time that the leader measures to a node.
 * @param {Member} leader
 * @param {number} id
 */
function trip(leader, id) {
  const micros = leader.trips?.[id];
  return micros ? `${(micros / 1000).toFixed(micros < 10_000 ? 1 : 0)} ms` : "";
}

/** @param {Member} node @param {number} newest */
function cells(node, newest) {
  const terms = node.terms ?? [];
  const first = (node.last ?? 0) - terms.length + 1;
  return Array.from({ length: CELLS }, (_, place) => {
    const index = newest - CELLS + 1 + place;
    const term = terms[index - first];
    if (term === undefined) return element("b", { class: "cell none" }, "\u00a0");
    const open = index > (node.commit ?? 0);
    const title = `term ${term}, ${open ? "not agreed yet" : "agreed by a majority"}`;
    return element(
      "b",
      { class: `cell ${colour(term)} ${open ? "open" : ""}`, title },
      String(term),
    );
  });
}

/** @param {Scene} scene */
function logs(scene) {
  const nodes = together(scene);
  const newest = Math.max(0, ...nodes.map(([, node]) => node.last ?? 0));
  const rows = nodes.map(([id, node]) =>
    element(
      "tr",
      {},
      element(
        "th",
        { scope: "row" },
        `n${id}`,
        ...(node.role === "leader" && !node.away ? [element("i", {}, "leader")] : []),
      ),
      element(
        "td",
        {},
        element(
          "div",
          { class: "cells", role: "img", "aria-label": `${counted(node.last ?? 0)} entries` },
          ...cells(node, newest),
        ),
      ),
      element("td", { class: "lag" }, lag(node, newest)),
    ),
  );
  return element("table", { class: "logs" }, ...rows);
}

/** @param {Scene} scene */
export function drawCluster(scene) {
  return element(
    "div",
    { class: "two" },
    element("section", { class: "ring" }, ring(scene)),
    element(
      "section",
      { class: "scrolls" },
      drawRecentHistory(scene),
      drawFacts(scene),
      element("h2", {}, "Logs", element("small", {}, "newest writes, dashed until agreed")),
      logs(scene),
    ),
  );
}
