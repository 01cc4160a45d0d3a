// Draws the header: the verdict, how long writes have stopped, the alarms, and other nodes' links.

import { element, morph } from "./draw.js";
import { healthOf } from "./health.js";

/** @typedef {import("./main.js").Scene} Scene */
/** @typedef {import("./nodes.js").Nodes} Nodes */
/** @typedef {import("./health.js").Line} Line */

const pill = /** @type {HTMLElement} */ (document.getElementById("health"));
const say = /** @type {HTMLElement} */ (document.getElementById("say"));
// The counter is outside the live regions, or screen readers would announce every step.
const stall = element("b", { id: "stall" });
const source = element("span", { id: "source" });
const strip = drawStrip([]);
say.before(stall);
say.after(source);
document.querySelector("header")?.after(strip);

/** @type {Line | undefined} */
let override;

/** Shows this line instead of the verdict, until called without one. @param {Line} [line] */
export function overrideHeader(line) {
  override = line;
}

/** @param {Scene} scene @param {Nodes} nodes */
export function drawHeader(scene, nodes) {
  /** @type {import("./health.js").Health} */
  const { line, stalled, isStuck } = override ? { line: override } : healthOf(scene, nodes);
  const [word, kind, sentence] = line;
  const isFresh = Boolean(nodes.current?.isFresh);
  const isLive = isFresh && !override;
  document.body.classList.toggle("old", !isFresh);
  if (!pill.classList.contains(kind)) pill.className = `pill ${kind}`;
  write(pill, word);
  write(say, sentence);
  write(stall, stalled ? `no write for ${duration(stalled)}` : "");
  write(source, isLive && nodes.host !== nodes.firstHost ? `seen from n${scene.here}` : "");
  const rows = isLive ? drawAlarms(scene, kind) : [];
  if (isStuck || (!override && hasLeft(nodes))) rows.push(...links(nodes));
  morph(strip, drawStrip(rows));
}

/** @param {HTMLElement} target @param {string} text */
function write(target, text) {
  if (target.textContent !== text) target.textContent = text;
}

/** @param {number} ms */
function duration(ms) {
  if (ms >= 120_000) return `${Math.floor(ms / 60_000)} min`;
  return `${(ms / 1000).toFixed(ms < 10_000 ? 1 : 0)} s`;
}

/** @param {HTMLElement[]} rows */
function drawStrip(rows) {
  return element("div", { id: "alarms", "aria-live": "polite" }, ...rows);
}

/** @param {Scene} scene @param {string} [kind] that of the verdict */
export function drawAlarms(scene, kind) {
  return (scene.alarms ?? []).map((alarm) => {
    const [advice, since = ""] = alarm.split(/(?= \(since [^ ]+\)$)/);
    const [text, ...commands] = advice.split(/(?<=: )(?=quorate )/);
    const code = commands.map((command) => element("code", {}, command));
    return element("p", { class: kind === "bad" ? "urgent" : "" }, text, ...code, since);
  });
}

/** @param {import("./main.js").MemberRow} member */
function link({ id, client }) {
  return element("a", { href: `${location.protocol}//${client}/ui/${location.hash}` }, `n${id}`);
}

/**
 * Whether the node that served this page was removed. Members soon refuse such a page.
 * @param {Nodes} nodes
 */
const hasLeft = ({ home, members }) => home !== undefined && !members.some(({ id }) => id === home);

/**
 * Links to other members' pages, which work even if this page's requests are forbidden.
 * @param {Nodes} nodes
 */
function links(nodes) {
  const { members, home } = nodes;
  const others = members.filter(({ id }) => id !== home).map(link);
  if (others.length === 0) return [];
  const advice = hasLeft(nodes)
    ? `This page came from n${home}, which is not a member now. Continue at:`
    : "Try the page of another member:";
  return [element("p", { class: "advice" }, advice, ...others)];
}
