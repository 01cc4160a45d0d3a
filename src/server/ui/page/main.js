// The entry point: keeps the cluster's state up to date, and draws the view that the URL names.

import { merge } from "./channel.js";
import { Clients } from "./clients.js";
import { drawCluster, leaderOf } from "./cluster.js";
import { curve, element, morph } from "./draw.js";
import { endReplay, showReplay } from "./replay.js";
import { drawHeader } from "./header.js";
import { Held } from "./held.js";
import { Keys } from "./keys.js";
import { Members } from "./members.js";
import { remember } from "./memory.js";
import { Nodes } from "./nodes.js";
import { isRoutine, startPace } from "./repaint.js";
import { Play } from "./play.js";
import { PagedList } from "./paging.js";
import { handlePresses } from "./press.js";
import { Queues } from "./queues.js";
import { showPrometheus } from "./prometheus.js";
import { currentView } from "./router.js";
import { drawEvents } from "./recent-history.js";
import { drawMetrics } from "./tables.js";
import { eventLogSource } from "./event-log.js";
import { askForToken, knownRights, loadRights, offerToken } from "./token.js";

/**
 * @typedef {{away?: string | null, role?: string, term?: number, leader?: number | null,
 *   commit?: number, applied?: number, last?: number, terms?: number[], heard?: number | null,
 *   receiving?: number | null, trip?: number, revision?: number, keys?: number, sessions?: number,
 *   watches?: number, connections?: number, memory?: number, cpu?: number, write?: [number, number]
 *   | null, sync?: [number, number] | null, state?: number, log?: number, free?: number,
 *   size?: number, quota?: number, parts?: Record<string, number>, backup?: number,
 *   archives?: [string, number][],
 *   certificate?: number,
 *   crowned?: boolean, silent?: number, vouched?: boolean, disk?: string, unlinked?: number[],
 *   trips?: Record<string, number>,
 *   version?: string, down?: boolean, peers?: Record<string, [number, string, boolean]>}} Member
 *   a node's latest state
 * @typedef {{id: number, role: string, client: string, peer: string}} MemberRow
 * @typedef {[number, number, string, number, string, number]} EventRow time, node, what, term,
 *   sentence, other node
 * @typedef {{cluster: string, here: number, timeout: number, members: MemberRow[],
 *   nodes: Record<string, Member>, health?: [word: string, kind: string, sentence: string],
 *   alarms?: string[], stalled?: number, missing?: number[],
 *   playground?: import("./remote.js").Playground, faults?: import("./faults.js").Faults,
 *   proof?: string, holds?: boolean, newest: EventRow[],
 *   rates: {writes: number}, story?: import("./recent-history.js").RecentHistory}} Scene
 */

/** @type {Scene} */
const scene = {
  cluster: "",
  here: 0,
  timeout: 500,
  members: [],
  nodes: {},
  newest: [],
  rates: { writes: 0 },
};
/** The last minute of each curve. @type {Record<string, (number | null)[]>} */
const past = { writes: [], wait: [], sync: [], memory: [] };
/** How long a new event is shown on the ring, in milliseconds. */
const MOMENT = 1500;

/** @param {string} id */
const part = (id) => /** @type {HTMLElement} */ (document.getElementById(id));
const view = part("view");

// Its listeners must come before all others.
handlePresses();
const nodes = new Nodes({
  onUpdate,
  onNeedsToken: (why) => askForToken(nodes, why.message),
  onRefusal: (why) => offerToken(nodes, why),
  onTick: () => drawHeader(scene, nodes),
});
const keys = new Keys(scene, nodes);
const play = new Play(part("play"), scene, nodes, draw);
const eventLog = new PagedList(nodes, eventLogSource(nodes), draw);

/**
 * The views that are drawn anew with each change. `update` fetches what the scene does not have.
 * @type {Record<string, {draw: () => Element, update?: () => void}>}
 */
const DRAWN = {
  cluster: { draw: () => drawCluster(scene) },
  queues: new Queues(scene, nodes, draw),
  clients: new Clients(nodes, draw),
  members: new Members(scene, nodes, play.remote),
  held: new Held(nodes, draw),
  metrics: { draw: () => drawMetrics(scene) },
  events: { draw: () => drawEvents(scene, eventLog.draw()), update: () => eventLog.update() },
};

/** Drops the previous node's state, because the next node's first update deletes no fields. */
function forgetNode() {
  const { newest, rates } = scene;
  for (const name of Object.keys(scene)) Reflect.deleteProperty(scene, name);
  Object.assign(scene, { members: [], nodes: {}, newest, rates });
}

/** When the first update from the current node arrived. */
let since = 0;

/** The token with which the current view was opened. */
let routedWith = nodes.token;

function onRights() {
  // These views are read only once, which may have been before the user signed in.
  if (routedWith !== nodes.token && ["film", "prometheus"].includes(currentView())) route();
  keys.update();
  refresh();
}

/** @param {any} update @param {boolean} isFirst */
function onUpdate({ events = [], ...changes }, isFirst) {
  if (isFirst) forgetNode();
  if (isFirst) loadRights(nodes).then(onRights);
  merge(scene, changes);
  if (changes.story) remember(scene.story);
  if (isFirst) since = performance.now();
  // The first updates carry old events, which must not be shown as new.
  if (performance.now() - since > MOMENT && events.length > 0) {
    scene.newest = [...scene.newest, ...events];
    setTimeout(() => {
      scene.newest = scene.newest.slice(events.length);
    }, MOMENT);
  }
  if (events.length > 0 || !isRoutine(changes)) draw();
}

function draw() {
  if (!scene.cluster) return;
  if (part("name").textContent !== scene.cluster) {
    part("name").textContent = scene.cluster;
    document.title = `${scene.cluster} – Quorate`;
  }
  drawHeader(scene, nodes);
  play.update();
  const name = currentView();
  const drawn = DRAWN[name]?.draw();
  if (!drawn) return;
  if (view.dataset.name === name && view.firstElementChild) morph(view.firstElementChild, drawn);
  else view.replaceChildren(drawn);
  view.dataset.name = name;
}

/** Updates the open view and draws it. */
function refresh() {
  if (knownRights()) DRAWN[currentView()]?.update?.();
  draw();
}

/** The tab of each view that has none of its own. @type {Record<string, string>} */
const TABS = { film: "cluster", prometheus: "metrics" };

function route() {
  const name = currentView();
  routedWith = nodes.token;
  endReplay();
  if (name !== "keys") keys.close();
  delete view.dataset.name;
  for (const link of document.querySelectorAll("nav a")) {
    const isHere = link.getAttribute("href") === `#${TABS[name] ?? name}`;
    if (isHere) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  if (name === "film") showReplay(view, nodes);
  else if (name === "prometheus") showPrometheus(view, nodes);
  else if (name === "keys") keys.show(view);
  else refresh();
}

/** Samples throughput and latency once a second, and draws the curves. */
function measure() {
  if (document.body.classList.contains("old")) return;
  const id = leaderOf(scene) ?? 0;
  const node = scene.nodes[id] ?? {};
  const { id: same, revision = 0, at = 0 } = measure.before;
  const rate =
    same === id ? ((node.revision ?? 0) - revision) / ((performance.now() - at) / 1000) : 0;
  measure.before = { id, revision: node.revision ?? 0, at: performance.now() };
  scene.rates.writes = Math.round(Math.max(0, rate));
  const now = {
    writes: id && same === id ? scene.rates.writes : null,
    wait: node.write ? node.write[1] / 1000 : null,
    sync: node.sync ? node.sync[0] / 1000 : null,
    // A node that cannot measure its memory reports 0.
    memory: node.memory || null,
  };
  for (const [name, value] of Object.entries(now)) past[name] = [...past[name].slice(-59), value];
  const curves = element(
    "div",
    { class: "sparks" },
    curve("writes", "a second", past.writes),
    curve("slowest 1%", "ms", past.wait),
    curve("saving to disk", "ms", past.sync),
    curve("memory", "MiB", past.memory),
  );
  const there = part("foot").querySelector(".sparks");
  if (there) morph(there, curves);
  else part("foot").append(curves);
}
measure.before = { id: 0, revision: 0, at: 0 };

addEventListener("hashchange", route);
startPace(() => {
  measure();
  if (!document.hidden) refresh();
});
route();
nodes.connect();
