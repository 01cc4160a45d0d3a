// Draws the nodes on a ring, with their links and messages, for the live view and the replay.

import { colour, shape } from "./draw.js";
import { effectOf } from "./events.js";

/**
 * @typedef {{id: number, role: string, term: number, gone?: boolean, notes?: string[],
 *   timer?: number}} Placed
 * @typedef {{from: number, to: number, cut?: boolean, faint?: boolean, flow?: number,
 *   note?: string}} Link
 * @typedef {{from: number, to: number, kind: string}} Message
 * @typedef {{label: string, nodes: Placed[], links: Link[], messages?: Message[],
 *   answers?: boolean}} Ring `answers`: whether something happens when a node or a link is clicked
 * @typedef {{x: number, y: number}} Point
 */

const MIDDLE = { x: 380, y: 300 };

/**
 * The messages to draw for an event.
 * @param {{what: string, nodes: number[], other: number}} event
 * @param {number[]} all
 * @returns {Message[]}
 */
export function messagesOf({ what, nodes, other }, all) {
  const kind = effectOf(what).sign;
  if (kind === "ask")
    return all.filter((to) => !nodes.includes(to)).map((to) => ({ from: nodes[0], to, kind }));
  return kind ? nodes.map((from) => ({ from, to: other, kind })) : [];
}

/** @param {number} place @param {number} count @returns {Point} */
function position(place, count) {
  const angle = (place / count) * 2 * Math.PI - Math.PI / 2;
  return { x: MIDDLE.x + 250 * Math.cos(angle), y: MIDDLE.y + 205 * Math.sin(angle) };
}

/** The arc that shows a timer's remaining time. @param {Point} at @param {number} left */
function arc({ x, y }, left) {
  const angle = Math.min(0.98, Math.max(0.02, left)) * 2 * Math.PI;
  const endX = (x + 49 * Math.sin(angle)).toFixed(1);
  const endY = (y - 49 * Math.cos(angle)).toFixed(1);
  return `M${x},${y - 49} A49,49 0 ${angle > Math.PI ? 1 : 0} 1 ${endX},${endY}`;
}

/**
 * Draws a node's shape, without its labels.
 * @param {Placed} node
 * @param {Point} at
 * @param {boolean} leads
 */
function drawBody(node, { x, y }, leads) {
  // Voters are round, learners square, and the leader has a crown, so roles do not rely on colour.
  const body =
    node.role === "learner"
      ? shape("rect", { class: "body", x: x - 36, y: y - 36, width: 72, height: 72, rx: 12 })
      : shape("circle", { class: "body", cx: x, cy: y, r: leads ? 48 : 42 });
  if (leads) {
    return [
      shape("circle", { class: "halo", cx: x, cy: y, r: 58 }),
      body,
      shape("path", {
        class: "crown",
        d: `M${x - 13},${y - 18} l0,-13 7,6 6,-10 6,10 7,-6 0,13 z`,
      }),
    ];
  }
  const track = shape("circle", { class: "track", cx: x, cy: y, r: 49 });
  if (node.gone || node.timer === undefined) return [track, body];
  return [track, body, shape("path", { class: "timer", d: arc({ x, y }, node.timer) })];
}

/** @param {Placed} node */
function roleOf(node) {
  if (node.gone) return "away";
  return node.role === "pre-candidate" ? "asks" : node.role;
}

/** @param {Placed} node @param {Point} at @param {boolean} answers */
function drawNode(node, at, answers) {
  const leads = node.role === "leader" && !node.gone;
  const role = roleOf(node);
  const asks = node.role.endsWith("candidate") ? "asks" : "";
  const kind = `${node.gone ? "gone" : ""} ${asks} ${colour(node.term)}`;
  const button = answers
    ? { "data-node": node.id, role: "button", tabindex: 0, "aria-label": `n${node.id}, ${role}` }
    : {};
  const notes = (node.notes ?? []).map((note, line) =>
    shape("text", { class: "note", x: at.x, y: at.y + 76 + 18 * line }, note),
  );
  return shape(
    "g",
    { class: kind, ...button },
    ...drawBody(node, at, leads),
    shape("text", { class: "name", x: at.x, y: at.y + (leads ? 8 : 2) }, `n${node.id}`),
    shape("text", { class: "role", x: at.x, y: at.y + (leads ? 24 : 18) }, role),
    ...notes,
  );
}

/** @param {Link} link @param {Point} a @param {Point} b @param {boolean} answers */
function drawLink(link, a, b, answers) {
  const length = Math.hypot(b.x - a.x, b.y - a.y);
  const dx = (b.x - a.x) / length;
  const dy = (b.y - a.y) / length;
  const ends = { x1: a.x + 62 * dx, y1: a.y + 62 * dy, x2: b.x - 56 * dx, y2: b.y - 56 * dy };
  const kind = `link ${link.cut ? "cut" : ""} ${link.faint ? "faint" : ""}`;
  const button = answers
    ? {
        "data-link": `${link.from} ${link.to}`,
        role: "button",
        tabindex: 0,
        "aria-label": `The link between n${link.from} and n${link.to}`,
      }
    : {};
  const group = shape("g", button, shape("line", { class: kind, ...ends }));
  // The element survives redraws, so its animation does not restart.
  if (link.flow)
    group.append(shape("line", { class: link.flow > 100 ? "flow much" : "flow", ...ends }));
  if (answers) group.append(shape("line", { class: "wide", ...ends }));
  if (link.note) {
    const side = dx < 0 ? -1 : 1;
    const x = (a.x + b.x) / 2 + 26 * dy * side;
    const y = (a.y + b.y) / 2 - 26 * dx * side;
    group.append(shape("text", { class: "note", x, y }, link.note));
  }
  return group;
}

/** @param {Message} message @param {Point} a @param {Point} b */
function drawMessage(message, a, b) {
  const part = message.kind === "ask" ? 0.6 : 0.5;
  const at = { cx: a.x + (b.x - a.x) * part, cy: a.y + (b.y - a.y) * part };
  const words = { ask: "a question", yes: "yes", no: "no" }[message.kind] ?? message.kind;
  const title = shape("title", {}, `n${message.from} to n${message.to}: ${words}`);
  const sign = { yes: "✓", no: "✗", ask: "?" }[message.kind] ?? "";
  return shape(
    "g",
    {},
    shape("circle", { class: message.kind, r: 10, ...at }, title),
    shape("text", { class: "role", x: at.cx, y: at.cy + 4 }, sign),
  );
}

/** @param {Ring} ring */
export function drawRing({ label, nodes, links, messages = [], answers = false }) {
  const places = new Map(nodes.map((node, place) => [node.id, position(place, nodes.length)]));
  /**
   * @param {{from: number, to: number}} between
   * @param {(a: Point, b: Point) => SVGElement} draw
   */
  const between = ({ from, to }, draw) => {
    const a = places.get(from);
    const b = places.get(to);
    return a && b ? [draw(a, b)] : [];
  };
  // Separate groups let `morph` keep the elements of one kind when another kind grows.
  return shape(
    "svg",
    { viewBox: "0 0 760 640", role: answers ? "group" : "img", "aria-label": label },
    shape(
      "g",
      {},
      ...links.flatMap((link) => between(link, (a, b) => drawLink(link, a, b, answers))),
    ),
    shape("g", {}, ...nodes.map((node) => drawNode(node, places.get(node.id) ?? MIDDLE, answers))),
    shape(
      "g",
      {},
      ...messages.flatMap((message) => between(message, (a, b) => drawMessage(message, a, b))),
    ),
  );
}
