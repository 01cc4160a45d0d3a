// The page: keeps the scene up to date, and draws the view that the address names.

import { drawCluster, drawEvents } from "./cluster.js";
import { curve, element, morph } from "./draw.js";
import { endFilm, showFilm } from "./film.js";
import { Keys } from "./keys.js";
import { Nodes } from "./nodes.js";
import { Play } from "./play.js";
import { tell } from "./told.js";
import { drawHeld, drawMembers, drawMetrics } from "./tables.js";

/**
 * @typedef {{away?: string | null, role?: string, term?: number, leader?: number | null, commit?: number, applied?: number,
 *   last?: number, terms?: number[], heard?: number | null, receiving?: number | null, trip?: number, revision?: number,
 *   keys?: number, sessions?: number, watches?: number, connections?: number, memory?: number, cpu?: number,
 *   write?: [number, number] | null, sync?: [number, number] | null,
 *   state?: number, log?: number, free?: number, version?: string, alarms?: string[],
 *   peers?: Record<string, [number, string, boolean]>}} Member what is known of a node
 * @typedef {{id: number, role: string, client: string, peer: string}} MemberRow
 * @typedef {[number, number, string, number, string, number]} EventRow time, node, what, term, sentence, other node
 * @typedef {{cluster: string, here: number, timeout: number, members: MemberRow[], nodes: Record<string, Member>,
 *   health?: [word: string, kind: string, sentence: string],
 *   proof?: string, events: EventRow[], newest: EventRow[], rates: {writes: number}}} Scene
 */

/** @type {Scene} */
const scene = { cluster: "", here: 0, timeout: 500, members: [], nodes: {}, events: [], newest: [], rates: { writes: 0 } };
/** A minute of each. @type {Record<string, number[]>} */
const past = { writes: [], wait: [], sync: [], memory: [] };
/** So many events are kept. */
const EVENTS = 1000;
/** For so long an event is drawn as it happens. */
const MOMENT = 1500;

/** @param {string} id */
const part = (id) => /** @type {HTMLElement} */ (document.getElementById(id));
const view = part("view");

const leader = () => Object.entries(scene.nodes).find(([, node]) => node.role === "leader" && !node.away);

const nodes = new Nodes({
  clients: () => scene.members.map((member) => member.client),
  leader: () => scene.members.find((member) => member.id === Number(leader()?.[0]))?.client,
  heard,
  refused: (why) => {
    if (why.code === "unauthenticated" || why.code === "permission_denied") askForToken(why.message);
    else say("not shown", "bad", why.message);
  },
  lost: () => {
    document.body.classList.add("old");
    say("not connected", "bad", `n${scene.here || "?"} does not answer: looking for another node`);
  },
});
const keys = new Keys(scene, nodes);
const play = new Play(part("play"), scene, nodes);

/** Takes changes in; null takes something out. @param {Record<string, any>} known @param {Record<string, any>} changes */
function merge(known, changes) {
  for (const [name, value] of Object.entries(changes)) {
    const old = known[name];
    if (value === null) delete known[name];
    else if (typeof value === "object" && !Array.isArray(value) && typeof old === "object" && old !== null) merge(old, value);
    else known[name] = value;
  }
}

/** When this node was first heard. */
let since = 0;

/** @param {any} told @param {boolean} isFirst */
function heard({ events = [], ...changes }, isFirst) {
  document.body.classList.remove("old");
  if (isFirst) Object.assign(scene, { nodes: {}, events: [], health: undefined });
  merge(scene, changes);
  scene.events = [...events.toReversed(), ...scene.events].slice(0, EVENTS);
  if (isFirst) since = performance.now();
  // What the other nodes tell first has been for long.
  if (performance.now() - since > MOMENT && events.length > 0) {
    scene.newest = [...scene.newest, ...events];
    setTimeout(() => { scene.newest = scene.newest.slice(events.length); }, MOMENT);
  }
  draw();
}

/** @param {string} word @param {string} kind @param {string} sentence */
function say(word, kind, sentence) {
  const pill = part("health");
  if (pill.textContent !== word) pill.textContent = word;
  pill.className = `pill ${kind}`;
  part("say").textContent = sentence;
}

const current = () => location.hash.slice(1) || "cluster";

/** The views that are drawn from the scene alone. @type {Record<string, (scene: Scene) => Element>} */
const DRAWN = { cluster: drawCluster, members: drawMembers, metrics: drawMetrics, events: drawEvents };

function draw() {
  part("name").textContent = scene.cluster;
  document.title = `${scene.cluster} – Quorate`;
  say(...scene.health ?? ["unknown", "warn", `n${scene.here} runs an older version: open its own page`]);
  play.update();
  const name = current();
  if (DRAWN[name]) put(name, DRAWN[name](scene));
  if (name === "keys") keys.update();
}

/** @param {string} name @param {Element} drawn */
function put(name, drawn) {
  if (view.dataset.name === name && view.firstElementChild) morph(view.firstElementChild, drawn);
  else view.replaceChildren(drawn);
  view.dataset.name = name;
}

async function showHeld() {
  try {
    put("held", drawHeld(await nodes.json("/ui/held")));
  } catch (error) {
    put("held", element("p", { class: "bad" }, String(/** @type {Error} */ (error).message)));
  }
}

function route() {
  const name = current();
  endFilm();
  if (name !== "keys") keys.close();
  delete view.dataset.name;
  for (const link of document.querySelectorAll("nav a")) {
    const isHere = link.getAttribute("href") === `#${name === "film" ? "cluster" : name}`;
    if (isHere) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  if (name === "film") showFilm(view, nodes);
  else if (name === "keys") keys.show(view);
  else if (name === "held") showHeld();
  else if (scene.cluster) draw();
}

/** Once a second: how much is written, and how long that takes. */
function measure() {
  if (document.body.classList.contains("old")) return;
  if (current() === "held") showHeld();
  const [id, node] = leader() ?? ["", {}];
  const { id: same, applied = 0, at = 0 } = measure.before;
  const rate = same === id ? ((node.applied ?? 0) - applied) / ((performance.now() - at) / 1000) : 0;
  measure.before = { id, applied: node.applied ?? 0, at: performance.now() };
  scene.rates.writes = Math.round(Math.max(0, rate));
  const now = {
    writes: scene.rates.writes, wait: (node.write?.[1] ?? 0) / 1000, sync: (node.sync?.[0] ?? 0) / 1000, memory: node.memory ?? 0,
  };
  for (const [name, value] of Object.entries(now)) past[name] = [...past[name].slice(-59), value];
  const curves = element("div", { class: "sparks" },
    curve("entries", "a second", past.writes), curve("99 of 100 writes within", "ms", past.wait),
    curve("a sync takes", "ms", past.sync), curve("memory of the leader", "MiB", past.memory));
  const there = part("foot").firstElementChild;
  if (there) morph(there, curves);
  else part("foot").append(curves);
}
measure.before = { id: "", applied: 0, at: 0 };

/** @param {string} why */
function askForToken(why) {
  const dialog = /** @type {HTMLDialogElement} */ (part("ask"));
  part("why").textContent = why;
  dialog.onclose = () => nodes.show(/** @type {HTMLInputElement} */ (part("token")).value.trim());
  if (!dialog.open) dialog.showModal();
}

/** What an operator does, as a button says it. */
view.addEventListener("click", async (event) => {
  const button = /** @type {Element} */ (event.target).closest("[data-operate]");
  if (!(button instanceof HTMLElement)) return;
  try {
    await nodes.json("/ui/operate", { method: "POST", body: button.dataset.operate, ofLeader: true });
    tell(`Done: ${button.textContent}.`);
  } catch (error) {
    tell(String(/** @type {Error} */ (error).message), true);
  }
});

addEventListener("hashchange", route);
setInterval(measure, 1000);
route();
nodes.connect();
