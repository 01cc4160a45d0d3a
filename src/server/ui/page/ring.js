// Draws the nodes on a ring, with their links and messages, for the live view and the replay.

import { colour, shape } from "./draw.js";
import { effectOf } from "./events.js";
import { freeSpot, layOut, towards, wrap } from "./layout.js";

/**
 * @typedef {{id: number, role: string, term: number, gone?: boolean, notes?: string[],
 *   timer?: number, silent?: boolean, signs?: string[], caption?: string}} Placed
 *   `signs`: faults, in a word or two each. `caption`: shown instead of the role
 * @typedef {{from: number, to: number, cut?: boolean, faint?: boolean, flow?: number,
 *   note?: string, blocked?: "both" | "forth" | "back"}} Link
 * @typedef {{from: number, to: number, kind: string}} Message
 * @typedef {{label: string, nodes: Placed[], links: Link[], messages?: Message[],
 *   answers?: boolean}} Ring `answers`: whether something happens when a node or a link is clicked
 * @typedef {import("./layout.js").Point} Point
 * @typedef {import("./layout.js").Area} Area
 */

/** The height of a line of notes. */
const LINE = 18;
/** How far from a node's middle its links end. */
const RIM = 60;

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

/** The arc that shows a timer's remaining time. @param {Point} at @param {number} left */
function arc({ x, y }, left) {
  const angle = Math.min(0.995, Math.max(0.02, left)) * 2 * Math.PI;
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
  if (node.silent) return "silent";
  if (node.caption) return node.caption;
  return node.role === "pre-candidate" ? "asks" : node.role;
}

/** @param {string} label */
const button = (label) => ({ role: "button", tabindex: 0, "aria-label": label });

/** @param {Placed} node @param {Point} at @param {boolean} answers */
function drawNode(node, at, answers) {
  const leads = node.role === "leader" && !node.gone && !node.silent;
  const role = roleOf(node);
  const asks = node.role.endsWith("candidate") ? "asks" : "";
  const absent = node.gone ? "gone" : node.silent ? "silent" : "";
  const label = [`n${node.id}`, role, ...(node.signs ?? [])].join(", ");
  return shape(
    "g",
    {
      class: `${absent} ${asks} ${colour(node.term)}`,
      ...(answers && { "data-node": node.id, "data-id": node.id, ...button(label) }),
    },
    ...drawBody(node, at, leads),
    shape("text", { class: "name", x: at.x, y: at.y + (leads ? 8 : 0) }, `n${node.id}`),
    " ", // Without it, assistive software reads the name and the role as one word.
    shape("text", { class: "role", x: at.x, y: at.y + (leads ? 25 : 17) }, role),
  );
}

/** Draws text on a plate. @param {string} kind @param {string} text @param {Point} at */
function drawPlate(kind, text, { x, y }) {
  const width = 8.2 * text.length + 14;
  return shape(
    "g",
    { class: `plate ${kind}` },
    shape("rect", { x: x - width / 2, y: y - 10, width, height: 20, rx: 10 }),
    shape("text", { x, y: y + 4.5 }, text),
  );
}

/**
 * Draws a node's notes outside the ring, clear of the links, and its signs inside.
 * @param {Placed} node
 * @param {Point} at
 */
function drawNotes({ notes = [], signs = [] }, { x, y }) {
  const lines = notes.flatMap(wrap);
  const first = y < 0 ? y - 68 - LINE * (lines.length - 1) : y + 77;
  const inwards = y < 0 ? 1 : -1;
  return shape(
    "g",
    {},
    ...lines.map((line, row) => shape("text", { class: "note", x, y: first + LINE * row }, line)),
    ...signs.map((sign, row) => drawPlate("sign", sign, { x, y: y + inwards * (48 + 22 * row) })),
  );
}

/**
 * Where the middle of a link's label must not be, or it would cover a node or its notes.
 * @param {Placed} node
 * @param {Point} at
 * @returns {Area[]}
 */
function areasOf({ notes = [] }, { x, y }) {
  const lines = notes.flatMap(wrap);
  const half = (LINE * lines.length) / 2;
  const reachX = 30 + 4.5 * Math.max(0, ...lines.map((line) => line.length));
  return [
    { x, y, reachX: 78, reachY: 58 },
    { x, y: y < 0 ? y - 63 - half : y + 63 + half, reachX, reachY: half + 8 },
  ];
}

/**
 * Draws writes as a row of dots, which the styles shift by up to one gap.
 * @param {number} rate
 * @param {Point} a
 * @param {Point} b
 */
function drawDots(rate, a, b) {
  const degrees = (Math.atan2(b.y - a.y, b.x - a.x) * 180) / Math.PI;
  const length = Math.max(1, Math.hypot(b.x - a.x, b.y - a.y) - 18);
  return shape(
    "g",
    { transform: `translate(${a.x} ${a.y}) rotate(${degrees})` },
    shape("line", { class: rate > 500 ? "flow much" : "flow", x2: length }),
  );
}

/** Says which directions of a link are blocked. @param {Link} link */
function blockage({ from, to, blocked }) {
  if (!blocked) return "";
  return { both: "cut", forth: `cut n${from}→n${to}`, back: `cut n${to}→n${from}` }[blocked];
}

/** @param {Link} link @param {Point} a @param {Point} b @param {boolean} answers */
function drawLink(link, a, b, answers) {
  const start = towards(a, b, RIM);
  const end = towards(b, a, RIM);
  const ends = { x1: start.x, y1: start.y, x2: end.x, y2: end.y };
  const state = link.blocked ? "cut blocked" : link.cut ? "cut" : "";
  const label = `The link between n${link.from} and n${link.to} ${blockage(link)}`.trim();
  const id = [link.from, link.to].sort().join();
  const group = shape(
    "g",
    answers ? { "data-link": `${link.from} ${link.to}`, "data-id": id, ...button(label) } : {},
    shape("line", { class: `link ${state} ${link.faint ? "faint" : ""}`, ...ends }),
  );
  if (answers) group.append(shape("line", { class: "wide", ...ends }));
  if (link.flow && !link.blocked) group.append(drawDots(link.flow, start, end));
  return group;
}

/** @param {Link} link @param {Point} a @param {Point} b @param {Area[]} taken */
function drawLinkLabel(link, a, b, taken) {
  const spot = freeSpot(a, b, taken);
  const middle = { x: (a.x + b.x) / 2, y: (a.y + b.y) / 2 };
  if (link.blocked) return drawPlate("sign", blockage(link), spot ?? middle);
  return spot ? drawPlate("trip", link.note ?? "", spot) : shape("g");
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
    { class: "message" },
    shape("circle", { class: message.kind, r: 13, ...at }, title),
    shape("text", { x: at.cx, y: at.cy + 6 }, sign),
  );
}

/** @param {Ring} ring */
export function drawRing({ label, nodes, links, messages = [], answers = false }) {
  const { points, viewBox } = layOut(nodes.length);
  const taken = nodes.flatMap((node, place) => areasOf(node, points[place]));
  const places = new Map(nodes.map((node, place) => [node.id, points[place]]));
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
  // The nodes are first, so that Tab reaches them before the many links.
  const groups = [
    nodes.map((node, place) => drawNode(node, points[place], answers)),
    links.flatMap((link) => between(link, (a, b) => drawLink(link, a, b, answers))),
    links
      .filter((link) => link.note || link.blocked)
      .flatMap((link) => between(link, (a, b) => drawLinkLabel(link, a, b, taken))),
    nodes.map((node, place) => drawNotes(node, points[place])),
    messages.flatMap((message) => between(message, (a, b) => drawMessage(message, a, b))),
  ];
  return shape(
    "svg",
    { viewBox, role: answers ? "group" : "img", "aria-label": label },
    ...groups.map((group) => shape("g", {}, ...group)),
  );
}
